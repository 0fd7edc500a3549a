"""Installs JavaScript packages."""


def add(*packages: str) -> list[str]:
    """Returns the command that installs packages in `node_modules` of its working directory, without running their scripts."""
    return ["npm", "install", "--prefix=.", "--ignore-scripts", "--no-audit", "--save-exact", *packages]
