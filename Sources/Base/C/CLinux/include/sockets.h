// TCP sockets: nonblocking, closed on exec, without the delay of Nagle. Addresses in a form for Swift.
#ifndef MARTLET_SOCKETS_H
#define MARTLET_SOCKETS_H

#include <stddef.h>
#include <stdint.h>
#include "pieces.h"

/// An address: 4 or 16 bytes in network order from the start of `high`; `family` is 4, 6, or 0 for none.
typedef struct {
    uint64_t high;
    uint64_t low;
    uint32_t scope;
    uint16_t port;
    uint16_t family;
} martlet_address;

/// The size of the buffer for `martlet_address_text`.
#define MARTLET_ADDRESS_TEXT_MAX 64

/// Resolves `host` (NULL: all interfaces if `passive`, otherwise loopback) to at most `max` addresses. Returns their number,
/// -errno, or -(10000 - code) for a code of getaddrinfo, which is negative itself. With `numeric` no name server is used.
int martlet_resolve(const char *host, uint16_t port, int passive, int numeric, martlet_address *found, int max);
/// Writes the numeric form of an address. An IPv4 address that is mapped into IPv6 has the form of IPv4.
int martlet_address_text(const martlet_address *address, char *text);

/// With a backlog of 0 the port is in use, but no peer can connect.
int martlet_listen(const martlet_address *address, int backlog, int only_ipv6);
/// Stops a listening socket. Any thread may call.
void martlet_listen_end(int descriptor);
int martlet_accept(int descriptor, martlet_address *peer);
/// Begins to connect. The socket becomes writable when that has finished.
int martlet_connect(const martlet_address *address);
/// Returns the result of connecting, or the error of a failed connection: 0 or -errno.
int martlet_socket_error(int descriptor);
int martlet_local_address(int descriptor, martlet_address *address);
void martlet_end_sending(int descriptor);

intptr_t martlet_receive(int descriptor, void *target, size_t count);
intptr_t martlet_send(int descriptor, const martlet_piece *pieces, size_t count, int more);
intptr_t martlet_send_file(int descriptor, int file, int64_t position, size_t count);

#endif
