// The idempotent steps of scripts/setup.js. Import only Node.js builtins here: this runs before node_modules exists.
import { spawnSync } from 'node:child_process';
import { accessSync, constants, existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** @typedef {(typeof purposes)[number]} Purpose */
/** @typedef {{ packages?: Record<string, { version?: string, optional?: boolean }> }} LockFile */

export const purposes = /** @type {const} */ ([
  'test',
  'cluster',
  'versions',
  'hosts',
  'apps',
  'lintian',
  'guests',
  'faults',
  'page',
  'demo',
  'bench',
  'sim',
  'ci',
]);

const root = fileURLToPath(new URL('../..', import.meta.url));

/** Setup cannot continue. The message explains what to do. */
export class SetupProblem extends Error {
  /** @param {string} message */
  constructor(message, exitCode = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

/**
 * Packages from the distribution. Everything needs `required`. Tests create certificates with openssl. Git makes CI's
 * clean clone and provides earlier releases.
 */
const programs = {
  required: [
    { program: 'etcd', package: 'etcd-server' },
    { program: 'rsync', package: 'rsync' },
    { program: 'haproxy', package: 'haproxy' },
  ],
  forTests: [
    { program: 'openssl', package: 'openssl' },
    { program: 'restic', package: 'restic' },
    { program: 'postgres', package: 'postgresql', isInstalled: hasPostgres },
    { program: 'redis-server', package: 'redis-server' },
  ],
  forCertificates: [{ program: 'pebble', package: 'pebble' }],
  forServices: [{ program: 'python3 with venv', package: 'python3-venv', isInstalled: hasPythonWithVenv }],
  forImages: [
    { program: 'skopeo', package: 'skopeo' },
    { program: 'pasta', package: 'passt' },
    { program: 'docker-registry', package: 'docker-registry' },
    { program: 'buildah', package: 'buildah' },
    { program: 'umoci', package: 'umoci' },
    { program: 'a static busybox', package: 'busybox-static', isInstalled: hasStaticBusybox },
  ],
  forSsh: [
    { program: 'ssh', package: 'openssh-client' },
    { program: 'sshd', package: 'openssh-server' },
  ],
  forFixtures: [{ program: 'curl', package: 'curl' }],
  forHistory: [{ program: 'git', package: 'git' }],
  forHosts: [
    { program: 'debootstrap', package: 'debootstrap' },
    { program: 'systemd-nspawn', package: 'systemd-container' },
  ],
  forApps: [{ program: 'sqlite3', package: 'sqlite3' }],
  forNativeModules: [{ program: 'g++', package: 'g++' }],
  forGuests: [
    { program: 'qemu-system-x86_64', package: 'qemu-system-x86' },
    { program: 'qemu-system-aarch64', package: 'qemu-system-arm' },
    { program: 'mke2fs', package: 'e2fsprogs' },
    { program: 'ssh', package: 'openssh-client' },
  ],
  forPackages: [{ program: 'lintian', package: 'lintian' }],
  forPage: [{ program: 'chromium', package: 'chromium' }],
  forAlerts: [{ program: 'promtool', package: 'prometheus' }],
  forShell: [{ program: 'shellcheck', package: 'shellcheck' }],
  forFaults: [
    { program: 'nft', package: 'nftables' },
    { program: 'ip', package: 'iproute2' },
    { program: 'etcdctl', package: 'etcd-client' },
  ],
};

/**
 * Prepares the clone. Throws SetupProblem if the user must act.
 * @param {Purpose} purpose
 */
export async function setup(purpose) {
  checkNode(process.versions.node);
  installModules();
  if (purpose === 'sim') return;
  if (['ci', 'page'].includes(purpose)) installInspector();
  const forTests = ['test', 'cluster', 'faults', 'versions', 'hosts', 'apps', 'guests', 'ci'].includes(purpose);
  const forHosts = ['hosts', 'apps', 'guests', 'ci'].includes(purpose);
  const forHistory = ['test', 'versions', 'hosts', 'apps', 'ci'].includes(purpose);
  installPrograms(
    [...programs.required, ...(forTests ? programs.forTests : []), ...(forHistory ? programs.forHistory : [])],
    { optional: false },
  );
  if (['cluster', 'ci'].includes(purpose))
    installPrograms([...programs.forServices, ...programs.forSsh], { optional: false });
  if (['cluster', 'hosts', 'apps', 'ci'].includes(purpose))
    installPrograms([...programs.forCertificates, ...programs.forImages], { optional: false });
  if (['versions', 'ci'].includes(purpose)) installPrograms(programs.forFixtures, { optional: false });
  if (purpose === 'bench') installPrograms(programs.forTests, { optional: true });
  // CI goes on without a suite's programs. That suite then fails, unless the caller has excluded it.
  if (forHosts) installPrograms(programs.forHosts, { optional: purpose === 'ci' });
  if (purpose === 'hosts') installPrograms(programs.forNativeModules, { optional: false });
  if (purpose === 'apps') installPrograms(programs.forApps, { optional: false });
  if (purpose === 'lintian') installPrograms(programs.forPackages, { optional: false });
  if (purpose === 'guests') installPrograms(programs.forGuests, { optional: false });
  if (purpose === 'ci')
    installPrograms([...programs.forAlerts, ...programs.forShell, ...programs.forPage], { optional: true });
  if (['bench', 'apps'].includes(purpose)) installPrograms(programs.forPage, { optional: true });
  if (purpose === 'page') installPrograms([...programs.forPage, ...programs.forAlerts], { optional: false });
  checkEtcd(spawnSync(findProgram('etcd') ?? 'etcd', ['--version'], { encoding: 'utf8' }).stdout);
  if (forTests) installPrograms(programs.forFaults, { optional: ['test', 'ci'].includes(purpose) });
  if (purpose !== 'lintian') buildIfStale();
}

/** @param {string} line */
const logStep = (line) => console.error(`setup: ${line}`);

// ------------------------------------------------------------------------------------------------ Node and its modules

/**
 * Throws SetupProblem unless `version`, such as "26.1.0", is supported.
 * @param {string} version
 */
export function checkNode(version) {
  if (Number.parseInt(version, 10) >= 26) return;
  throw new SetupProblem(`Node.js ${version} is too old: 26 or newer is needed (https://nodejs.org/en/download)`);
}

/**
 * Returns true if `installed` (node_modules/.package-lock.json) has every package of `lock` (package-lock.json). It
 * compares content, because a checkout changes timestamps. Optional packages, such as those of other platforms, may be
 * absent.
 * @param {LockFile} lock
 * @param {LockFile} installed
 */
export function modulesAreCurrent(lock, installed) {
  return Object.entries(lock.packages ?? {}).every(([path, entry]) => {
    if (path === '') return true;
    const present = installed.packages?.[path];
    return present === undefined ? entry.optional === true : present.version === entry.version;
  });
}

function installModules() {
  const lock = readJson(join(root, 'package-lock.json'));
  const installed = readJson(join(root, 'node_modules', '.package-lock.json'));
  if (lock !== null && installed !== null && modulesAreCurrent(lock, installed)) return;
  logStep(
    `npm ci (${installed === null ? 'there is no node_modules' : 'node_modules is older than package-lock.json'})`,
  );
  run('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error']);
}

const inspector = '2.19.0';
const inspectorRoot = join(root, 'node_modules', '.cache', `mcp-inspector-${inspector}`);

/** The MCP inspector's executable, which one test runs. */
export const inspectorFile = join(inspectorRoot, 'node_modules', '.bin', 'mcp-inspector');

/** Installs the inspector separately, because it has a hundred dependencies and only one test needs it. */
function installInspector() {
  if (existsSync(inspectorFile)) return;
  const wanted = `@modelcontextprotocol/inspector@${inspector}`;
  logStep(`npm install ${wanted} (for one MCP test only)`);
  const quiet = ['--no-save', '--no-package-lock', '--no-audit', '--no-fund', '--ignore-scripts', '--loglevel=error'];
  mkdirSync(inspectorRoot, { recursive: true });
  if (tryRun(['npm', 'install', '--prefix', inspectorRoot, ...quiet, wanted])) return;
  logStep('installation failed, so that test will fail. Check that the npm registry is reachable.');
}

/**
 * @param {string} file
 * @returns {LockFile | null}
 */
function readJson(file) {
  try {
    return JSON.parse(readFileSync(file, 'utf8'));
  } catch {
    return null;
  }
}

// ------------------------------------------------------------------------------------------------ programs

/**
 * Returns a program's path, or undefined. Also searches the sbin directories, which are often missing from PATH.
 * @param {string} program
 */
export function findProgram(program, path = process.env.PATH ?? '') {
  const directories = [...path.split(delimiter), '/usr/local/sbin', '/usr/sbin', '/sbin'].filter(Boolean);
  return directories.map((directory) => join(directory, program)).find(isExecutable);
}

/** The tests deploy with the system's Python, not a version manager's. Debian ships `ensurepip` separately. */
function hasPythonWithVenv() {
  const python = process.env.PATH?.split(delimiter).includes('/usr/bin') ? '/usr/bin/python3' : 'python3';
  return spawnSync(python, ['-c', 'import ensurepip, venv'], { stdio: 'ignore' }).status === 0;
}

/** @param {string} file */
function isExecutable(file) {
  try {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  } catch {
    return false;
  }
}

/**
 * Throws SetupProblem if the output of `etcd --version` shows a version that is too old. Accepts unrecognised output.
 * @param {string | null} output
 */
export function checkEtcd(output) {
  const [, version = '', major, minor] = /^etcd Version: ((\d+)\.(\d+)\S*)/m.exec(output ?? '') ?? [];
  if (version === '' || Number(major) > 3 || (Number(major) === 3 && Number(minor) >= 4)) return;
  throw new SetupProblem(
    `etcd ${version} is too old: 3.4 or newer is needed (available in Debian 12 and Ubuntu 24.04). ` +
      'Put the directory of a newer one first in PATH, and try again',
  );
}

/**
 * Returns the command that installs the packages manually.
 * @param {string[]} packages
 */
export function manualCommand(packages) {
  return `sudo apt-get update && sudo apt-get install -y --no-install-recommends ${packages.join(' ')}`;
}

/**
 * @param {{ program: string, package: string, isInstalled?: (program: string) => unknown }[]} wanted
 * @param {{ optional: boolean }} options
 */
export function installPrograms(wanted, { optional }) {
  const missing = wanted.filter(({ program, isInstalled = findProgram }) => !isInstalled(program));
  if (missing.length === 0) return;
  const packages = missing.map((each) => each.package);
  const names = missing.map((each) => each.program).join(' and ');
  const apt = aptGet();
  if (apt !== null) {
    logStep(`apt-get install ${packages.join(' ')} (${names} missing)`);
    if (!aptInstall(apt, packages) && !optional) {
      throw new SetupProblem(`apt-get could not install ${packages.join(' ')}. Try: ${manualCommand(packages)}`);
    }
    for (const { program } of missing) stopPackagedService(apt, program);
    return;
  }
  if (optional) return logStep(`${names} not found: the tests and benchmarks that use them cannot run`);
  const how = findProgram('apt-get')
    ? `run this once, then try again:\n\n  ${manualCommand(packages)}\n`
    : `install ${packages.join(' and ')} with this system's package manager, then try again`;
  throw new SetupProblem(`${names} not found. ${how.charAt(0).toUpperCase()}${how.slice(1)}`);
}

/** The beginning of an apt-get command line that needs no password; null when there is none. */
function aptGet() {
  if (findProgram('apt-get') === undefined) return null;
  const env = ['env', 'DEBIAN_FRONTEND=noninteractive'];
  if (process.getuid?.() === 0) return env;
  const sudo = findProgram('sudo');
  if (sudo === undefined) return null;
  return spawnSync(sudo, ['-n', 'true'], { stdio: 'ignore' }).status === 0 ? [sudo, '-n', ...env] : null;
}

/**
 * Installs the packages. Refreshes the package list if a package is unknown or the first attempt fails.
 * @param {string[]} prefix
 * @param {string[]} packages
 */
function aptInstall(prefix, packages) {
  /** @param {string[]} args */
  const apt = (...args) => tryRun([...prefix, 'apt-get', ...args]);
  const install = () => apt('install', '-y', '-q', '--no-install-recommends', ...packages);
  const known = packages.every((name) => spawnSync('apt-cache', ['show', name], { stdio: 'ignore' }).status === 0);
  if (known && install()) return true;
  logStep('apt-get update');
  return apt('update', '-q') && install();
}

/** The package `busybox` has the same path, but needs a C library. `ldd` fails for a static program. */
function hasStaticBusybox() {
  const program = findProgram('busybox');
  return program !== undefined && spawnSync('ldd', [program], { stdio: 'ignore' }).status !== 0;
}

/** Debian keeps the server out of PATH. */
function hasPostgres() {
  return ['postgres', 'pg_ctlcluster'].some((name) => findProgram(name));
}

/**
 * Stops the service that Debian's package of the program starts. Called only right after setup installed that package.
 * @param {string[]} prefix
 * @param {string} program
 */
function stopPackagedService(prefix, program) {
  const unit = {
    etcd: 'etcd',
    haproxy: 'haproxy',
    sshd: 'ssh',
    postgres: 'postgresql',
    'redis-server': 'redis-server',
    'docker-registry': 'docker-registry',
  }[program];
  if (unit === undefined || !existsSync('/run/systemd/system')) return;
  logStep(`systemctl disable --now ${unit} (the service that the package just started; we run our own)`);
  tryRun([...prefix, 'systemctl', 'disable', '--now', unit, ...(unit === 'ssh' ? ['ssh.socket'] : [])]);
}

// ------------------------------------------------------------------------------------------------ build

const sources = [
  'src',
  'proto',
  'packaging/runtime.json',
  'scripts/build.js',
  'scripts/write-version.js',
  'package.json',
  'package-lock.json',
];

function buildIfStale() {
  const built = modifiedMs(join(root, 'dist', 'version.json'));
  /** @param {string} name */
  const isTest = (name) => name.endsWith('.test.ts');
  const newest = Math.max(...sources.map((path) => newestMs(join(root, path), isTest)));
  if (built >= newest) return;
  logStep(`npm run build (${built === 0 ? 'there is no dist' : 'dist is older than its sources'})`);
  run('npm', ['run', '--silent', 'build']);
}

/**
 * The latest modification of a file below a path, in ms; 0 when there is nothing.
 * @param {string} path
 * @param {(name: string) => boolean} leaveOut
 * @returns {number}
 */
function newestMs(path, leaveOut) {
  const entry = statSync(path, { throwIfNoEntry: false });
  if (entry === undefined) return 0;
  if (!entry.isDirectory()) return entry.mtimeMs;
  const below = readdirSync(path).filter((name) => !leaveOut(name));
  return Math.max(0, ...below.map((name) => newestMs(join(path, name), leaveOut)));
}

/** @param {string} file */
function modifiedMs(file) {
  return statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

// ------------------------------------------------------------------------------------------------ running things

/**
 * Output goes to stderr: stdout belongs to the caller.
 * @param {string[]} argv
 */
function tryRun([command = '', ...args]) {
  return spawnSync(command, args, { cwd: root, stdio: ['ignore', 2, 2] }).status === 0;
}

/**
 * @param {string} command
 * @param {string[]} args
 */
function run(command, args) {
  if (!tryRun([command, ...args])) throw new SetupProblem(`${[command, ...args].join(' ')} failed`);
}
