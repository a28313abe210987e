// Messages to the service manager that has started the process.
#ifndef MARTLET_SERVICE_H
#define MARTLET_SERVICE_H

/// Sends `message` to the socket at `path`; a path that begins with @ is a name of the abstract namespace. Does not wait: returns
/// -EAGAIN if the receiver has no room.
int martlet_service_send(const char *path, const char *message);

#endif
