// Two self-signed certificates that share a test-only private key.

import Security

enum Certificates {
    static let broker = """
        -----BEGIN CERTIFICATE-----
        MIIBlzCCAT2gAwIBAgIUM5KhBSXszSt1qAzusSA33ue+jOMwCgYIKoZIzj0EAwIw
        ETEPMA0GA1UEAwwGYnJva2VyMCAXDTI2MTIyMjAwNTQzNloYDzIxMjYxMTI4MDA1
        NDM2WjARMQ8wDQYDVQQDDAZicm9rZXIwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
        AAReAVutf5SRhGlrI5898zMKZDmSbtybGWTCq3QTqmTo7aM0E0EN8d/wyLNi0I1e
        KRQwrEh3lZ1GK+++XmfoV8HXo3EwbzAdBgNVHQ4EFgQUD6YQriBSCUmiOyerxQ+q
        YVpuFg4wHwYDVR0jBBgwFoAUD6YQriBSCUmiOyerxQ+qYVpuFg4wDwYDVR0TAQH/
        BAUwAwEB/zAcBgNVHREEFTATgglsb2NhbGhvc3SCBmJyb2tlcjAKBggqhkjOPQQD
        AgNIADBFAiAR6Us6+uEqVJ/Z2nkLw19W0wWo2uzkJX6zUZDNs3LWLAIhALslFyje
        kV/xrRmA3IHyatt+Hhey4XXlEfFpUDKiPIkV
        -----END CERTIFICATE-----
        """

    /// O = "Äpfel, Birnen", CN = alice, emailAddress = a@example.org
    static let alice = """
        -----BEGIN CERTIFICATE-----
        MIIB+zCCAaGgAwIBAgIUM9oJGQ3fT6ZsHTRSWKIMTFhu9/QwCgYIKoZIzj0EAwIw
        RzEXMBUGA1UECgwOw4RwZmVsLCBCaXJuZW4xDjAMBgNVBAMMBWFsaWNlMRwwGgYJ
        KoZIhvcNAQkBFg1hQGV4YW1wbGUub3JnMCAXDTI2MTIyMjAwNTQzNloYDzIxMjYx
        MTI4MDA1NDM2WjBHMRcwFQYDVQQKDA7DhHBmZWwsIEJpcm5lbjEOMAwGA1UEAwwF
        YWxpY2UxHDAaBgkqhkiG9w0BCQEWDWFAZXhhbXBsZS5vcmcwWTATBgcqhkjOPQIB
        BggqhkjOPQMBBwNCAAReAVutf5SRhGlrI5898zMKZDmSbtybGWTCq3QTqmTo7aM0
        E0EN8d/wyLNi0I1eKRQwrEh3lZ1GK+++XmfoV8HXo2kwZzAdBgNVHQ4EFgQUD6YQ
        riBSCUmiOyerxQ+qYVpuFg4wHwYDVR0jBBgwFoAUD6YQriBSCUmiOyerxQ+qYVpu
        Fg4wDwYDVR0TAQH/BAUwAwEB/zAUBgNVHREEDTALgglsb2NhbGhvc3QwCgYIKoZI
        zj0EAwIDSAAwRQIgcpXPr/bM+dIKCS6AXfeOuY/VhpdbZ9avmrXM9lPK1BICIQCw
        ddsWi8ZMT/nPOK98//dfhRSkHxkhC6qb9lHookPYHA==
        -----END CERTIFICATE-----
        """

    private static let key = """
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgzs9tZuyILO8ACG1L
        XNV/h4Oe6+rWDc5nTg3FmQre2m6hRANCAAReAVutf5SRhGlrI5898zMKZDmSbtyb
        GWTCq3QTqmTo7aM0E0EN8d/wyLNi0I1eKRQwrEh3lZ1GK+++XmfoV8HX
        -----END PRIVATE KEY-----
        """

    /// TLS settings for a peer that presents `certificate` and trusts both certificates.
    static func settings(_ certificate: String?) -> TlsSettings {
        var settings = TlsSettings()
        settings.identity = certificate.map { TlsStore(source: "a test", content: Array(($0 + "\n" + key).utf8)) }
        settings.truststore = TlsStore(source: "a test", content: Array((broker + "\n" + alice).utf8))
        return settings
    }
}
