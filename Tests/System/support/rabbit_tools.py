"""Runs the binary under the names of RabbitMQ's tools, through symbolic links like those in the container images."""
import subprocess

from harness import BINARY


def run_tool(directory, admin_port, command):
    tool, *arguments = command.split()
    if not (directory / tool).exists():
        (directory / tool).symlink_to(BINARY)
    variables = {"PATH": str(directory), "MARTLET_ADMIN_LISTENER": f"http://127.0.0.1:{admin_port}"}
    return subprocess.run([tool, *arguments], env=variables, capture_output=True, text=True, timeout=120)
