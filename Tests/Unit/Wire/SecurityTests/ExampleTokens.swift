import Bytes
import Security

/// JWTs and keys generated with OpenSSL. Each token is issued at `start` and expires an hour later, unless its name
/// says otherwise.
enum ExampleTokens {
    static let start: Int64 = 1_700_000_000_000
    static let keys = #"""
        {
         "keys": [
          {
           "kty": "RSA",
           "n": "nLNcoq2UjcLHno_9NV0drp4cSxEgZk1eIAwXlycs6Kg0onF8VK1l7gR9i4ZgxOlR-xpEdq5gheleBKrzy1SzNFgSu1cT4AlvL4_DIuXbcrwTRDR-mU644suLjhnZE0CtAFXtawM3dQrqEDoHwHoXmk6vwEcaPhtL8o2oZ8XOkZERHteBtk8qVcMGjyuGu5SaYgKtNEcuR1P8qOzHfBEHPC4XNt05PavJ7HmOnnPAHDwF7D74KaNFbAULt2_FmwvuhhGZ82cAb_EvoLw7J-Uzp38ed4oM4rRYFWkt7oW_rPpLL3xbZtR-40bPaU_k8LWCjJfVCt06ad_xPqOIfhO9Nw",
           "e": "AQAB",
           "kid": "rsa",
           "use": "sig"
          },
          {
           "kty": "EC",
           "crv": "P-256",
           "x": "N5jtBFxSyFrX5MYsXKUQufLEVo74FfO1vZjW19gSf3o",
           "y": "WUu5DgVoY8Pd0RgYq0K2sU26iILnXBOZdONSzeZhmpA",
           "kid": "p256"
          },
          {
           "kty": "EC",
           "crv": "P-384",
           "x": "3cMFoqWSUFLmiwur0wlATWJjWjKfY9snQEw-N5tbASs6-_5be5b93kU-oBUJpEKM",
           "y": "CgdVXiEdX817eFV01pAOoxV2RragIF6P1_VgwYAimn5UmftKlCMww5IrBwRpa1Xd",
           "kid": "p384"
          },
          {
           "kty": "EC",
           "crv": "P-521",
           "x": "ASJ0Ukp8aEfMDUW07Azr8cO0Z_TuByrTvOn-a_5UnoHyD3yHG69DKG5skDTRUaIWcQw6n0CVwcplKk4FHuZAAfsk",
           "y": "AYOmdEMsRCIf-QDWDVvH_Xz_lEk9I-qoaDhG6zBtIPjskuYVji8XoZ0vw2y26FKsib5hCdUKie48s4428yXsOW-L",
           "kid": "p521"
          },
          {
           "kty": "RSA",
           "use": "enc",
           "kid": "enc",
           "n": "nLNcoq2UjcLHno_9NV0drp4cSxEgZk1eIAwXlycs6Kg0onF8VK1l7gR9i4ZgxOlR-xpEdq5gheleBKrzy1SzNFgSu1cT4AlvL4_DIuXbcrwTRDR-mU644suLjhnZE0CtAFXtawM3dQrqEDoHwHoXmk6vwEcaPhtL8o2oZ8XOkZERHteBtk8qVcMGjyuGu5SaYgKtNEcuR1P8qOzHfBEHPC4XNt05PavJ7HmOnnPAHDwF7D74KaNFbAULt2_FmwvuhhGZ82cAb_EvoLw7J-Uzp38ed4oM4rRYFWkt7oW_rPpLL3xbZtR-40bPaU_k8LWCjJfVCt06ad_xPqOIfhO9Nw",
           "e": "AQAB"
          },
          {
           "kty": "OKP",
           "crv": "Ed25519",
           "x": "AAAA",
           "kid": "ed"
          }
         ]
        }
        """#

    static let rs256 = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.YnCvReqNdTe774n\
        JBqCEvrStWlpTnzYrp0oPcK6I3ltfBhg2yEDcr6M2LmT-gcnd3QD3UUB8PKIsgHP1nRtAzkd5R5TUth0tZRyr20N86AiK6W5-OEPAfn_01hFFG\
        VCmtFtfDTbveVqML1mknfT9VSlqzhJ4yO4OPc15RuO8i13Qtddh9Vb_VF9Dz8ejn_-xF8a8_U1gq4kkqyfg7yIOd3p0cvHScG2zmC60V2T4vG-\
        FRb_ZmuiWBVygHR8vIzXag0wwCZeGnD1GZgrZ6ifxuxToUiStcGIXcqp0WnTLdaEMM7YE3mN0UBj-uAaA9CnyF7lME-Dd4RWbC5i8zJfJeA
        """

    static let rs384 = """
        eyJhbGciOiJSUzM4NCIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.JHLv26RSHFTdj2S\
        a0wUwCXeZoMx7dVSzoKvwL_DsObaaGEBmRi5-BiXzFVjtz0tQ7zYxQMTBjGPz2WfFbHs3mDV-B7oY5j4aQ682MJOnytjKVW-hVztNGdl_gVUJa\
        oaxWc-oQTCiqYcP9nM6DKC8mtyXuv61jds834sBrdpmF7lblOrxV3fUS04dUiJ---s5mwLQkgtxBfb5RhxUlXPsuHZ_LpC-cc6_t1dEAGIZxFq\
        0rTZRnjpqkqPrRRnJk5xaCmNS4nKNZv0t0pyeTfIVx1I0nArQ_wz5l3sfUtYn5JHeZjW4Dta7Ic_zEZUs_UM_99F836P4cQC2c1RcBtu5hQ
        """

    static let rs512 = """
        eyJhbGciOiJSUzUxMiIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.Lkr-7PZYGf6Rq8C\
        L3FCQEJ1JMYIuASm3KOKYTza38y51O-1xsx46Dtlfw0euOVEv3vIwJ2Y3EDvw6qC3t5NtwlrwoxU1LgMRemi-Nf_KghjFXCO38Be107Plr6tNA\
        bs1nPiXnMCNbKXSiH6uHFu8HBHPVdT7zqnTm3ac3WpSKfegp5OzYIqcloju9Tk1PTHKw1CGQKN5qiIhgtJ86SEMys6Lu-sMsowdyl1tfokdvyW\
        hjk_ir2RrnGSY52jcxRhTYvi3vMh3Z55BQa1dNPAoPAQKTEIvFzYn1MrbQLnMgIdEPgUuDkEORGJD2WAUa2YCeoPTzpeCnwr6OZOH25S4eQ
        """

    static let ps256 = """
        eyJhbGciOiJQUzI1NiIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.bQ82yPLv4XIao3x\
        WXzt5dXtYUbddvRxfvYbUIG0BvJ26bKXYhMRFoAZWBRlcJt4F6qk4j73zu8r3hgMhmsITQkyU0Lggv3DHW2FmTOyAr6k5xe46G8XbCDdhVTpZ-\
        V9BxZsY113m6-vTZhNCsy1piVoPgAFovezkQPKI8atZ_pQm9tSlmamKnXtAewcduN2vAb3Bo62MIFS6dx7lkowZ12VshLcJpViLjAfvB2nSBRZ\
        Dcn-VHXUWFgqcfqEG029RPCm1HyUJZz_907e3BYQ-5aMA91gyBFanqfqWTUqCketOPgjfWSA_Dej7kUA95p4tfAohEj2E9flITIbT_V3W8w
        """

    static let ps384 = """
        eyJhbGciOiJQUzM4NCIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.CtQ4BbOtBAnjL_2\
        f0dYOQNwa6McOqHbVHhFmydwqLpvKHbxoB4f1OGLxsHOw_uQXretQvLUIS25cjdXlb1l5CcdMVpPJl7kOIqTyG96t-a5j7OzuZMPWhti_gBAwG\
        PLYfsvBH02G3BzZ5hVsYZw6Wc91-SMvPBG4NXY0K-4GMtUQ9NPHOPmhfz-Gie7xrDvujnYMBj9hS-4mWcOwE-b-HFszNCC4L6auihuDhfaQHNP\
        ITK8gJ4MZqounz8PmN55ofvHxe-NGB6PyWw2-aPaCn0xgPNYHfMA9655eVK4FX8v6vcXfzi8RZ9949gJey1BcBd0crr27UCxknFyGKTPrBw
        """

    static let ps512 = """
        eyJhbGciOiJQUzUxMiIsImtpZCI6InJzYSIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkI\
        jpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.JiyR3PZcLDo0CnU\
        vPtJ9B5rvhdZePqxNlpbkc9qQ23aUF6AuJAIaZ67oQQl7kOhChvCBP1dcWI35Cu9bB6fcxzFgvPZdStRsdkLN7gd7N_nYCcmAWMiYkblL1phHo\
        wBT0EnPFBdBJGBrB7npSICE8QZCQ9R1i1Ex50xF8hqnyhIPSHnOl1Ki83U3195dyw-OMc8XC76C7vIPNCiNKim3YGarvVJlwAqDiFrwAkFy2Gf\
        p0cmnhvZWopP5UQCaQQm7W0QRsfz_dzQULIe8TdiHulH6LcXrzERkpU_TJER-V_v9uGppNI7rL2ORcXbt-cYUcQdwH2T0JbhYJBAkwxl-ZQ
        """

    static let es256 = """
        eyJhbGciOiJFUzI1NiIsImtpZCI6InAyNTYiLCJ0eXAiOiJKV1QifQ.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXV\
        kIjpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.okOpcs3P0Qgud\
        phKDUrEj3MwAGZPQxVkd8LppS08dx5hbC5Qx6dVCpcU-BcvTRHkzWdExK6s2sdbTc93rLw0Xg
        """

    static let es384 = """
        eyJhbGciOiJFUzM4NCIsImtpZCI6InAzODQiLCJ0eXAiOiJKV1QifQ.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXV\
        kIjpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.vegMNRjG8-Yr0\
        oJTWflQl_p28cr27Cw3J0__UYhdamvavNr0gi5o5FKFaveWF2m7mxhp6KWZI-nrDBdyzuo5_KNraRV1AmSeVLSiYeonYv7Eo9YsRVBWPRB2-y-\
        rA3w4
        """

    static let es512 = """
        eyJhbGciOiJFUzUxMiIsImtpZCI6InA1MjEiLCJ0eXAiOiJKV1QifQ.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXV\
        kIjpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.ASML-akS7XMek\
        Hb5a3tkeHddMmbdFkNao4sLBg8inKmWKeM2DWJA0aDNd6Dsk-tdderzmiQ00caqGAHo4g0r-M4PAIPn7DLuPiOU101k5yYTBDph8U_fy0JVqFE\
        m07oJFrXvFk6lnla3f3QcinOuB0WPW1HR3BlK-8bXvRyVF95RXtpv
        """

    static let unsigned = """
        eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYX\
        QiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.
        """

    static let symmetric = """
        eyJhbGciOiJIUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0._46sR9lBFpQVHS3iMN22RFK1S7CJVTr\
        wqurgUb9g4K4
        """

    static let wrongSigningKey = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.GEvx5388j0HylpBD6QJks39wOye6van\
        ofnZRdWnW8h2I3XXkBeWx8DLWvSeca947ztBkg1ab23xXux3gtapqsr5pCarAvFsLY_diw90z0YGgqmSNt8lq5QHrFk97QrF-4gNQAKM5tqji7\
        JfUvnqqCqyAwdsOaRc3Wp-vejoQ5Pgg6lY9wu7nqDL40uAo6clpIoSrDoBoMlyF-kyHd-WD6LnjM9m0OI91WZEF8RPJvEkSuFrfsHulC-vzNDA\
        JS-9MGz2j8_TmnIHEqo3wX_un1AMgzN6E0Okjihnohz1GbPoHTwYpnlnHtmGkBPzyAb3gRw-oXGzOBto5P8-MLLmd6A
        """

    static let unknownKey = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6Im5ldyJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.2roKI5e8AbauEfSXnvChuJRPLMBEJkP\
        UYbAZ_OsRx3cA3-suI8jljXJC7-mgL5u-y5GiNz9Nf4ilEdVrDXpFEWdeKOGIFCUM_9T9WnjupiFvMJ9_h4HCT6CE_jWlLtluUCRbL48_VKGCu\
        T21jN1YFDuqez0LTw3b38YutVuzBYsC1kod9SmaoDATJKwngBDGrszY5b0Ln-8N9cs_2M7JK41zYZVlJ6kLgJ6DS1g2Jc0YRscZx-5WQVSv7YQ\
        xideS2KFxjNPeI4e41sQS0v4lmvadMRrO9TrOpqCT2x7SKnoSTrZUMJzlPTEUdkiH-kfF5zwzYUEkuB26yLCLGpxNqg
        """

    static let otherAudience = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjoiZWxzZSIsImlhd\
        CI6MTcwMDAwMDAwMCwiZXhwIjoxNzAwMDAzNjAwLCJzY29wZSI6InJlYWQifQ.WaAVRf_tUaXKJMunApXQ4yzqP23R8Qi0-7APK_44l1ld4PhU\
        LRut9XB59IzdHT10lnCOL-eqDYRfwWwrQSq5qjAl6zZHM1LMwQdFHvaqOwyzjs53EqFXXuxEHgfsbqilea2DiGAxqc6yZ-OONGXllRNJb2Kkkt\
        gS9h9fu6SeiRGkO0TaepGyAkQsbz7a7Q985nGJx6my33j7eJ3AVnAO5Ct_ns2vehCW5hcifv-H1JkUc9RyChIQtumGjbbQQhGPyfT9qq_Onc4x\
        kJLPi7klzKQYe6S7OXB3LKuzIvzP4Lil1HJleXEvA4YIxjwcDfXb2eSJZnHMiEWWVoFdvoHJfw
        """

    static let noAudience = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiaWF0IjoxNzAwMDAwMDAwL\
        CJleHAiOjE3MDAwMDM2MDAsInNjb3BlIjoicmVhZCJ9.ByxFJGdvpXAx7EBacUU54zf1qthDq-HLCaHYqS7xbJ1XxtRJgHHnrGRHvWI1kYcgWS\
        plk2-XiPYi3XYD8d5QV43ZK9pEK-Zn5v4OyeRVtoG6Dk5WdI78FnYeDjBAjFvlzr4a_TFnArNs5xXQoHUOhPIVn9SBsEGM03WdzhaoafeP_W7P\
        1cHLyDfLluvxafUPOSvxGeYnrgQyC4T00UbgYbx31LfVJd2eElJX0ZP5RYFkFDa6ucADYraYJr4bakxmz_04necZBDLztsxIDAnMdaHTr851H0\
        OYlQuRSnoPoPQqUcptPAP1NpcH-2frZyMUWjZvdGxX7KBYM4vQTzC8tw
        """

    static let otherIssuer = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vZWxzZSIsImF1ZCI6WyJtYXJ0bGV0Iiwib\
        3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJleHAiOjE3MDAwMDM2MDAsInNjb3BlIjoicmVhZCJ9.kbpmKNa6p7YXOs0ehkeasmNamMr1kR57V3\
        c_q-k7tpBuPcTei6N90iqOVYjoDiPfI4ykc3KN_Zk_bEq0bpGiP64h-RRtufUJG5OdbrFclIG96kzp1HYZ4ejHuzkKD6DuURmfu5cdlOJMKBl5\
        j4r0zZTtbngGNbf-_3bUv9CPFWfC-BObc6AMiRUDCc-TzynKampzOWR3bgfnMhmgEa16ITgmu8YmUTd1rC4CweOfc2zGValrF3XgbGZrhDaSGL\
        U-lKVxatQFVRb1BmN2NHXmIfUTTZjTScQBVzXiWkp7xb7MR3UL3htOOZ_zQnW_--uEPPRs876zyrlEy6z97mh1XQ
        """

    static let noExpiry = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsInNjb3BlIjoicmVhZCJ9.HPIdhXdYtqPAb0OnVvFL_aWfrVviUkIdxTpbx-tx_uCxAk2ghPFAxA\
        KTnyig9KxB1yyBVxGDJtA6ftgmvZQfB-pN5DBh189YulCzcRTNuravN6nYmyPOZL8zLRxWBGLO_X6uZLVymLGX3eGv2pHxaZdEL6c3f1GS7_S7\
        3qJ8wfs1xZfEv0PL3XRXmNhxfcrUbsBjiaqKF12HLFIysutMV1ktnXAZd3vnOjaZ2Vfw8QL7m7vNpStsrvxqNo5udgHqboTZDIJWib8JnewZsl\
        kD1kGcADyQljhxroL9KNpjy3H9SXJqP-zfiIJR6_F4fg-_cT4nfFRPaNPV6xkfsJBUFw
        """

    static let noIssueTime = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJleHAiOjE3MDAwMDM2MDAsInNjb3BlIjoicmVhZCJ9.JL6O9AC7q17SCKEQf-iemNEoWA19IX-gOJw5HxDefKrb_BkelkE1Ox\
        OCrqGLTChyB3IWefHs7pjtugU71oaQdR-NNOBs-L5XiFg7P9obfAr6ZyeNXJ6vaCeUQvA-_TKq7wtPm21BxzZamvSzSKAByGc2VxO0Agjm7N5y\
        D9k6wX23JO1awqU0So6F86RsYqxtEtirWd7sKYv65rey5hWzGh8Mbbxo03tzn5DGujnimZ-o6IenXdsTZX9dbFsFa2WKNORA1CXwqpf8luhoAX\
        TG2-o5QxZln_XgURuA9KzZkmStaSUNen9JrRwd_SEpf0DiM_AZ44-Rm8yUus8bZufLDQ
        """

    static let notYetValid = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIiwibmJmIjoxNzAwMDAzMDAwfQ.bhLKNqNU\
        OPTTzJIDI-Xl1Jm0CoS6x0uw21dJNLhpEnRhh6G-34c72-a6T8cehpzpFG0UaFSHvkVxBTIjNIjDP0L52Wi9_RGAECfMjoT8efE1IoRjklelDW\
        wvU98FkVUJglA3v2Cjx50m7D7Hc9ypj4qW-2I38_1V-xT_FmOueLfuJDvuoHp3-mn1yrhNFTW6xrIhl7J5xywlFwRNj5dnDpw_Tj_rcxY8IWPg\
        065D27Nb1QrGXEWkOAGJHGhBe7i34Q8HngkX0RdhYrLtglutR7C4S7NCpREjAdvkAckOnV9jnw-tLyTXp4NAvRqbuVRqQPHI6RKtSMTwmPqHX9\
        mSNg
        """

    static let noUser = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJpc3MiOiJodHRwczovL2lzc3VlciIsImF1ZCI6WyJtYXJ0bGV0Iiwib3RoZXIiXSwiaWF0I\
        joxNzAwMDAwMDAwLCJleHAiOjE3MDAwMDM2MDAsInNjb3BlIjoicmVhZCJ9.Pm83FFFpXM8vQEzC-bqpQHZXhb3e5Wx9u6hswawC0xeZZ3jLHp\
        ZZO0ogHdPSBvKtRLg4MAxCCa1dkl9a1SGtsYbTxmzZy_zd7TI7muv42UIpv8VL0obu0na8qfMIC1U25Y7dPLoLqW7ipUlQKH_578wCjjN2_pb3\
        RwBRCReFV8DuXFu9fPxOxfy6tY8Mve4XfOZ_XSxuvSk4eHgjp2jb89IWPIATk6gBqzQmXQjX6gznIFYyYKQ9ue4jEBt2KkscOaSUgzMUJOiWNP\
        4gCBR7x-xVRENBBTaf3AbAFNrA1isgybYarV3o-PCRgKqBDwZ-NQf9EdY0v5X_NKm8iwaRWg
        """

    static let blankUser = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiIgICIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiLCJvd\
        GhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.JDpcKEYw5al0tvGEV97iC407fOBrS7HeSeF\
        zqR2LEC_k0Yhr2TdXpwqT_Dwnz5-x_do1rZ8OR15vpDAwg0TvMcGq8dbBTezs2TMA-yuMtptJus0forn21u5md_BKNN4WqcqcDoB7xPwwo6jfD\
        YBwKT8AmrPE-hwpyfoPkXHBoPSrd5FoyYFbwm3YF5ea7R8DaloFDEW7n9eh-sDYfbtcrXt2jJHeVG5QBv8y3xucN7JgFUSXTrX9icakhPv2CO_\
        wi_2_Ub-GdwICPgUXL62vq89ZiFrcdw_XCy7dlHOKhNrlCB19dIQ8TPveTNGnpAN15qXZecspQ7GFlVwM4ulsfw
        """

    static let customUserClaim = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJpc3MiOiJodHRwczovL2lzc3VlciIsImF1ZCI6WyJtYXJ0bGV0Iiwib3RoZXIiXSwiaWF0I\
        joxNzAwMDAwMDAwLCJleHAiOjE3MDAwMDM2MDAsInNjb3BlIjoicmVhZCIsImNsaWVudCI6ImNhcm9sIiwic2NwIjpbImEiLCJiIl19.T_pYzJ\
        W_jfubJTQ8HLtmTw6ugV3F87hQFyWP9FPwWgOdgkH-0Ni8E8uuZHdI1iOv9d85WDjKPlldnomtotHtjQlelEcR5RYro80sEK230ZrUC2znnLFh\
        TNKog9lbICSkHc7X7b49Fp6AiMh_fWfAvimPQ7lel5iQhVyMdPQUxEbMYvUZ2IzMfcXbxGCiAybBqX96rzAR4r0yk4CU3kKvVBxH9GIcCYF78N\
        pS4AxVGAEh9BodSqXnWlgetd6Ws3-HdcTiu6aLjPO7ALL0ac0gw6LU7hU4lQJgnnYhDpiCiyjynKDAFYBfekV96Sh0sOPyjXsWfX9J4M6aQa8-\
        -4qGwA
        """

    static let duplicateScope = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOlsiYSIsImEiXX0.i66GXPPDwPWDuELedSAiW2y1pCZ\
        oegoMPojDnnaW1M7uMoTwcFpljsMV5rfcdfYSlNwgm79Iu4qWPoNBD15K6_CKhbZTz38CdLKz0yHz5qPF5cUeJJ6NZPldxF9lDWQplzEefJ04R\
        6SV3hANbTV9vFDQoFd8Os3qZu2A_Ppmfq4OgWN_bCfPlPTiSaSREtshrlOAAtC1l950LebtFUrIjwDSXdeCuTxdksZXheclnZLeyiPnwY253m4\
        e7vYFlQ6_e6rh0TYS2o67dq6SXnDRBqP86HHJ9QvCxaQ8LOZWlsCYNY_4D5qxqgPk84iCwE7dBW8gADxM41XObgqloQgyQw
        """

    static let critical = """
        eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSIsImNyaXQiOlsieCJdLCJ4IjoxfQ.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWV\
        yIiwiYXVkIjpbIm1hcnRsZXQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.UEHQW\
        i2kP50bDjow2TcoscYTjpi453Vu7820Ywqcx0hzJuVRjHvjI86Ds6qNvZJYkGUEcuyaEFpLDk_Icjq0olFeIZIFhYO2DhWf_C8JEZjB0vj4Op5\
        F6SADradh3vJz-eRv_2SkQQHxaY4YODF11D3IBYVdH9pkLs184pwzUNt7L5uuRjm8eThWWYYUWvQQ7XsQOhsKpKSeC0IcHJcrTIEEEcTUnDH-l\
        whZaC66NV0p1-zx6gZp2I9o0_gSNIRm_BSm8Ov5ctaglwIBxA7d8m2b3lmfWdGkrOXgf5w3eUtOBry_yEvCh2VGhKErchcYxFN3De0r6gMU7Ij\
        1IqfU1w
        """

    static let curveForRsa = """
        eyJhbGciOiJFUzI1NiIsImtpZCI6InJzYSJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6Imh0dHBzOi8vaXNzdWVyIiwiYXVkIjpbIm1hcnRsZXQiL\
        CJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwic2NvcGUiOiJyZWFkIn0.oWsRHEowGdk5cs7R_DfQO2Ae5yDLQWK\
        14gGXCDqXfVpknFFPinSNjIEt62QallPg2bgen7vbvrJ8NLGGCEBC3w
        """
}
