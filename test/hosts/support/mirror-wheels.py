# Runs in a Debian tree. Prints a JSON object with a wheel, in base64, for each Python distribution that Debian installed.
import base64, hashlib, io, json, os, re, subprocess, sys, sysconfig, zipfile
from importlib.metadata import distributions

TOP = "/usr/lib/python3/dist-packages/"


def dpkg(*args):
    return subprocess.run(["dpkg", *args], check=True, capture_output=True, text=True).stdout


# By the name of their Debian package.
DISTRIBUTIONS = {re.split("[:,]", dpkg("-S", str(one._path)))[0]: one for one in distributions(path=[TOP])}


def requirements_of(package):
    """Debian removes some requirements from the metadata, and keeps them in the package's dependencies."""
    names = re.findall(r"python3-[\w.+-]+", dpkg("-s", package).partition("\nDepends:")[2].partition("\n")[0])
    return [DISTRIBUTIONS[name].metadata["Name"] for name in names if name in DISTRIBUTIONS]


def files_of(package):
    for listed in dpkg("-L", package).splitlines():
        if not listed.startswith(TOP) or re.search(r"\.(egg|dist)-info(/|$)", listed):
            continue
        # Debian replaces bundled files with links to other packages.
        is_linked_directory = os.path.islink(listed) and os.path.isdir(listed)
        below = [os.path.join(at, name) for at, _, names in os.walk(listed) for name in names] if is_linked_directory else []
        for path in below or [listed]:
            if os.path.isfile(path):
                with open(path, "rb") as file:
                    yield path[len(TOP):], file.read()


def wheel_of(package):
    distribution = DISTRIBUTIONS[package]
    name = re.sub(r"[-_.]+", "_", distribution.metadata["Name"]).lower()
    files = dict(files_of(package))
    python = "cp%d%d" % sys.version_info[:2]
    is_pure = not any(path.endswith(".so") for path in files)
    tag = "py3-none-any" if is_pure else f"{python}-{python}-{sysconfig.get_platform().replace('-', '_')}"
    info = f"{name}-{distribution.version}.dist-info"
    requires = "".join(f"Requires-Dist: {one}\n" for one in requirements_of(package))
    texts = {
        "METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {distribution.version}\n{requires}",
        "WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: {str(is_pure).lower()}\nTag: {tag}\n",
        "entry_points.txt": distribution.read_text("entry_points.txt") or "",
    }
    files.update({f"{info}/{file}": text.encode() for file, text in texts.items()})
    digest = lambda content: base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    record = "".join(f'"{path}",sha256={digest(content)},{len(content)}\n' for path, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as wheel:
        for path, content in files.items():
            wheel.writestr(path, content)
    return f"{name}-{distribution.version}-{tag}.whl", base64.b64encode(packed.getvalue()).decode()


json.dump(dict(map(wheel_of, DISTRIBUTIONS)), sys.stdout)
