// Notifications to the service manager (systemd) that started the process.
#ifndef MARTLET_SERVICE_H
#define MARTLET_SERVICE_H

/// Sends `message` to the Unix socket at `path`. A leading @ selects the abstract namespace. Never blocks: returns
/// -EAGAIN if the receiver's buffer is full.
int martlet_service_send(const char *path, const char *message);

#endif
