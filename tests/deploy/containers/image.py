"""The image, as the last stage of deploy/Dockerfile describes it, but with the binary under test."""

import json
from pathlib import Path

from harness import BINARY, ROOT, Failure
from shell import run


class Image:
    def __init__(self, files: Path) -> None:
        self.files = files
        self.environment: dict[str, str] = {}
        self.volumes: list[str] = []
        run(ROOT / "deploy/image-files", BINARY, files, "--with-libraries")
        last_stage = (ROOT / "deploy/Dockerfile").read_text().split("\nFROM scratch\n")[1]
        for line in last_stage.splitlines():
            if line and not line.startswith("#"):
                self._apply(line)

    def _apply(self, instruction: str) -> None:
        match instruction.split():
            case ["COPY", "--from=build", "/image", "/"]:
                pass
            case ["USER", ids]:
                self.user, self.group = ids.split(":")
            case ["ENV", assignment]:
                name, value = assignment.split("=", 1)
                self.environment[name] = value
            case ["VOLUME", path]:
                self.volumes.append(path)
            case ["EXPOSE", *ports]:
                self.ports = [int(port) for port in ports]
            case ["HEALTHCHECK", *_]:
                self.health_check = listed_command(instruction)
            case ["ENTRYPOINT", *_]:
                self.entrypoint = listed_command(instruction)
            case ["CMD", *_]:
                self.command = listed_command(instruction)
            case _:
                raise Failure(f"the tests cannot imitate this line of the Dockerfile: {instruction}")


def listed_command(instruction: str) -> list[str]:
    return list(json.loads(instruction[instruction.index("[") :]))
