#!/usr/bin/env python3
"""Renders the plain manifests in kubernetes/ from the Helm chart. Run it after changing the chart; it needs `helm`."""

import os
import re
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
CHART = HERE / "chart"
HELM = os.environ.get("HELM", "helm")
GENERATED = "# Generated from the Helm chart by manifests.py. See docs/operating/kubernetes.md.\n"

# Each file's description, its templates, and its values.
FILES = {
    "weir.yaml": (
        "Three brokers, for Kubernetes 1.28 or later. They need the Secret `weir` and one of the settings files.",
        ("services", "budgets", "statefulsets"), "rollout.restartOnChange=false"),
    "settings-open.yaml": (
        "Settings for weir.yaml without TLS or authentication: any pod that can reach the brokers has full access.",
        ("settings",), "security.enabled=false"),
    "settings-secured.yaml": (
        "Settings for weir.yaml with TLS (also between nodes), authentication and ACLs.",
        ("settings",), "security.enabled=true"),
}


def render(name: str) -> str:
    """The text of one file."""
    description, templates, values = FILES[name]
    documents: list[str] = []
    for template in templates:
        command = [HELM, "template", "weir", str(CHART), "--set", values, "--show-only", f"templates/{template}.yaml"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"manifests: {done.stderr}")
        documents += filter(None, map(str.strip, re.split(r"(?m)^---$|^# Source: .*$", done.stdout)))
    return f"# {description}\n{GENERATED}" + "\n---\n".join(documents) + "\n"


if __name__ == "__main__":
    for file in FILES:
        (HERE / "kubernetes" / file).write_text(render(file))
