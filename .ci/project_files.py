"""Lists the files of the project."""
import pathlib
import subprocess
import tempfile


def project_files(root: pathlib.Path) -> list[str]:
    """Returns the paths below `root` that .gitignore does not exclude.

    Git gets an empty repository, so this also works in an unpacked archive and in another user's checkout.
    """
    with tempfile.TemporaryDirectory() as empty:
        subprocess.run(["git", "init", "--quiet", "--bare", empty], check=True, capture_output=True)
        command = ["git", f"--git-dir={empty}", f"--work-tree={root}", "ls-files", "-o", "--exclude-standard", "-z"]
        listed = subprocess.run(command, cwd=root, check=True, capture_output=True, text=True).stdout
    return [name for name in listed.split("\0") if (root / name).is_file()]
