"""Uses the console in Chromium, like a person: by the roles and texts of its elements."""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from typing import Any, Literal, Self

from harness import PATIENCE_SECONDS, Cluster
from playwright.sync_api import Browser, ViewportSize, expect, sync_playwright

WIDE, NARROW = ViewportSize(width=1360, height=860), ViewportSize(width=380, height=760)
LOOKS: list[tuple[ViewportSize, Literal["light", "dark"]]] = [(NARROW, "light"), (WIDE, "dark"), (WIDE, "light")]
# The browser reaches nothing but this machine.
OFFLINE = ["--disable-background-networking", "--disable-component-update", "--no-proxy-server"]
OFFLINE += ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]

expect.set_options(timeout=PATIENCE_SECONDS * 1000)


@contextlib.contextmanager
def chromium(program: str) -> Iterator[Browser]:
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=OFFLINE)


class Console:
    def __init__(self, browser: Browser, nodes: Cluster, **options: Any) -> None:
        self.nodes = nodes
        self.errors: list[str] = []
        self.page = browser.new_context(viewport=WIDE, **options).new_page()
        self.page.set_default_timeout(PATIENCE_SECONDS * 1000)
        self.page.on("console", lambda message: self.errors.append(message.text) if message.type in ["error", "warning"] else None)
        self.page.on("pageerror", lambda error: self.errors.append(error.stack or error.message))
        self.main, self.dialog = self.page.get_by_role("main"), self.page.get_by_role("dialog")
        self.entries = self.main.locator("summary")

    def open(self, path: str = "/", node: int = 1) -> Self:
        self.page.goto("about:blank")
        self.page.goto(f"http://{self.nodes.address('http', node)}/#{path}")
        expect(self.main).to_have_attribute("aria-busy", "false")
        return self

    def shows(self, *texts: str | re.Pattern[str], card: str | None = None) -> None:
        for text in texts:
            expect(self.main.get_by_label(card, exact=True) if card else self.page.locator("body")).to_contain_text(text)

    def follow(self, name: str) -> None:
        self.page.get_by_role("link", name=name, exact=True).first.click()

    def press(self, name: str, row: str | None = None) -> None:
        scope = self.dialog if self.dialog.count() else self.page.get_by_role("row", name=row) if row else self.page
        scope.get_by_role("button", name=name, exact=True).click()
        if name == "Write a record":  # It asks for the topic's schemas first.
            expect(self.dialog).to_have_count(1)

    def fill(self, **values: str) -> None:
        for name, value in values.items():
            field = (self.dialog if self.dialog.count() else self.main).locator(f"[name={name}]")
            field.select_option(value) if field.evaluate("field => field.tagName") == "SELECT" else field.fill(value)

    def confirm(self, by: str = "button") -> None:
        """Makes the change of the open dialog, with its button or with the command that it shows."""
        if by == "button":
            self.dialog.locator(".primary").click()
        else:
            environment = {"PATH": f"{self.nodes.binary.parent}:{os.environ['PATH']}", "HIGHWATER_SERVER": self.nodes.address("grpc")}
            subprocess.run(["bash", "-c", self.dialog.locator(".shell code").text_content() or "false"], env=environment, check=True)
            self.page.reload()
        expect(self.dialog).to_have_count(0)
        expect(self.main).to_have_attribute("aria-busy", "false")

    def download(self, name: str) -> str:
        with self.page.expect_download() as download:
            self.press(name)
        return download.value.path().read_bytes().decode()

    def forgive(self, *failures: str) -> None:
        """The browser logs each request that fails, also one that a test makes fail."""
        self.errors[:] = [error for error in self.errors if not any(failure in error for failure in failures)]

    def check_layout(self, name: str) -> None:
        for size, scheme in LOOKS:
            self.page.set_viewport_size(size)
            self.page.emulate_media(color_scheme=scheme)
            assert self.page.evaluate("document.documentElement.scrollWidth") <= size["width"], name
            if folder := os.environ.get("HIGHWATER_PICTURES"):
                self.page.screenshot(path=f"{folder}/{name}-{size['width']}-{scheme}.png", full_page=True)
