/** Finds the next step for a script that failed, from the end of its output. Pure. */
import { findMissingProgram } from '../../base/missing-program.ts';
import { linesOfFailure } from '../../services/failure-lines.ts';

export interface Failure {
  /** As a shell reports it. */
  exitCode: number;
  output: string;
  /** Whether the build had its own Node.js. */
  hasNode: boolean;
}

const install = (...packages: string[]): string =>
  `add \`packages: [${packages.join(', ')}]\` to the manifest, and run \`claudecluster setup\` to install ${packages.length === 1 ? 'it' : 'them'}`;

const compiler = ['build-essential', 'python3'];
const withoutRepository =
  'the source has no .git: read the commit from $CLAUDECLUSTER_COMMIT, and the version from $CLAUDECLUSTER_VERSION';
const forHooks = 'If a script such as `prepare` installs git hooks, begin it with `test ! -e .git ||`';
const moreMemory = 'the build probably ran out of memory: raise `buildMemory` in the manifest';

/** The first match counts. */
const symptoms: [RegExp, string][] = [
  [/Killed signal terminated program|\bsignal:? SIGKILL/, moreMemory],
  // The sandbox cannot filter the modes of openat2, which newer versions of GNU tar need, so it blocks the call.
  [
    /\btar: .*Function not implemented/,
    `this host's tar cannot unpack in the sandbox: ${install('libarchive-tools')}. \`bsdtar\` then takes its place`,
  ],
  [
    /is not a snap cgroup|requires the \w+ snap to be installed/,
    "Ubuntu's package only leads to a snap, which cannot run in the sandbox: install the browser as docs/operating/ubuntu.md#browsers says",
  ],
  [
    /go: download go1\.\d+(?![.\w])/,
    "the host's Go cannot fetch a version without a patch number: add `.0` to the version of `go` in go.mod",
  ],
  [
    /No interpreter found for Python|project's Python requirement|Python version .* is not (allowed|supported) by the project/,
    "a build has only the host's Python: allow its version in `requires-python`, lock again, and give `uv sync` the option `--python /usr/bin/python3`",
  ],
  [/ensurepip is not\s+available|No module named '?(ensurepip|venv)/, install('python3-venv')],
  [/can't find header files for ruby|have to install development tools first/, install('build-essential', 'ruby-dev')],
  [/Can't find the 'libpq-fe\.h/, install('libpq-dev')],
  [/yaml\.h not found/, install('libyaml-dev')],
  [/You need to install git to be able to use gems/, install('git')],
  [
    /Your Ruby version is|requires ruby version|current Ruby version is/,
    "a build has only the host's Ruby: allow its version in the Gemfile, and lock the gems with that version",
  ],
  [
    /requires [gG]o (>= )?1\.\d|go: download go1\.|invalid go version|unknown directive: toolchain/,
    "the host's Go is too old: lower `go` and remove `toolchain` in go.mod, or let Go 1.21 or later fetch a compiler through GOPROXY",
  ],
  [/Missing encryption key to decrypt/, 'add `buildSecrets: [RAILS_MASTER_KEY]` to the manifest'],
  [/Python\.h: No such file/, install('build-essential', 'python3-dev')],
  [/pg_config executable not found|libpq-fe\.h: No such file/, install('build-essential', 'python3-dev', 'libpq-dev')],
  [/gyp ERR! find Python|not found: make|make(\[\d+\])?: (cc|gcc|g\+\+|c\+\+): No such file/, install(...compiler)],
  [/command '[\w/-]*(gcc|g\+\+)' failed: No such file/, install('build-essential', 'python3-dev')],
  [
    /externally-managed-environment/,
    'install into a virtual environment: `python3 -m venv .venv && .venv/bin/pip install -r requirements.txt`',
  ],
  [
    /\.h: No such file or directory/,
    'add the Debian package with that header to `packages` in the manifest, and run `claudecluster setup`',
  ],
  [
    /cannot open shared object file/,
    'add the Debian package with that library to `packages` in the manifest, and run `claudecluster setup`',
  ],
  [
    /ENOTFOUND|EAI_AGAIN|Temporary failure in name resolution|dial tcp: lookup |Could not reach host/,
    'the build host cannot resolve a name: check its network, or set a mirror or a proxy in /etc/claudecluster/build.env',
  ],
  [
    /ERR_PNPM_(OUTDATED_LOCKFILE|LOCKFILE_|FROZEN_LOCKFILE)|YN0028|lockfile needs to be updated|lockfile is frozen|are in sync/,
    "the lock file does not fit: install on your computer to update it, and name your manager's version in `packageManager` in package.json",
  ],
  [
    /EBADDEVENGINES/,
    'call the package manager that `devEngines` in package.json names, without npx, and set `runtime` to its Node.js',
  ],
  [/version of pnpm requires at least Node/, 'raise the version of Node.js in `runtime`, .nvmrc or `engines.node`'],
  [
    /claudecluster: cannot fetch /,
    'check the version in `packageManager` or `devEngines` in package.json, and that the npm registry or its mirror has that package',
  ],
  [
    /not (in )?a git (repository|directory)|\.git\/hooks|Command failed: git |unable to detect version/i,
    `${withoutRepository}. ${forHooks}`,
  ],
];

const packagesOfPrograms = new Map([
  ['go', ['golang-go']],
  ...['ruby', 'gem', 'bundle'].map((name): [string, string[]] => [
    name,
    ['ruby-bundler', 'ruby-dev', 'build-essential'],
  ]),
  ['python3', ['python3-venv']],
]);

function adviseOnProgram(program: string, hasNode: boolean): string {
  if (/^(node|npm|npx|corepack|pnpm|yarn|bunx?)$/.test(program) && !hasNode)
    return 'add `runtime: node 24`, or your version, to the manifest';
  if (/^(corepack|pnpm|yarn|bun)$/.test(program)) return `begin \`build\` with \`npm install -g ${program}\``;
  if (/^(make|cc|gcc|g\+\+|c\+\+)$/.test(program)) return install(...compiler);
  const packages = packagesOfPrograms.get(program);
  if (packages !== undefined) return install(...packages);
  if (/^(python|pip3?)$/.test(program))
    return `use \`python3 -m venv .venv\`, then \`.venv/bin/${program}\`. That needs \`packages: [python3-venv]\``;
  if (program === 'uv') return 'the host has no uv: use `python3 -m venv .venv` and its pip, which can install uv too';
  if (program === 'git') return `${install('git')}. But ${withoutRepository}. ${forHooks}`;
  if (program.includes('/') && !/^\/(usr|s?bin)\//.test(program))
    return `check that ${program} is in the source, and that .gitignore does not list it`;
  return `add ${program} to the project's dependencies, or its Debian package to \`packages\` in the manifest and run \`claudecluster setup\``;
}

/** Node.js limits its heap to a part of the memory without swap, so `buildMemory` alone may change nothing. */
function adviseOnHeap(output: string): string {
  // V8 prints its last collections, as in "380.1 (390.5) -> 379.2 (391.0) MB".
  const usedMiB = Number([...output.matchAll(/-> (\d+)\.\d \([\d.]+\) MB/g)].at(-1)?.[1] ?? 1536);
  const heapMiB = Math.ceil((2 * usedMiB) / 384) * 384 || 384;
  const line = `export NODE_OPTIONS=--max-old-space-size=${heapMiB}`;
  return `the heap of Node.js is full: begin \`build\` with \`${line}\`, and set \`buildMemory: ${(heapMiB / 3) * 4}M\` or more in the manifest. A host with less available memory needs swap`;
}

export function adviseOn({ exitCode, output: all, hasNode }: Failure): string {
  const output = linesOfFailure(all.split('\n')).join('\n');
  if (output.includes('JavaScript heap out of memory')) return adviseOnHeap(output);
  if (exitCode === 137) return moreMemory;
  const missing = findMissingProgram(output);
  const forProgram = missing && adviseOnProgram(missing, hasNode);
  // Tools also report programs that they only try.
  if (forProgram !== undefined && exitCode === 127) return forProgram;
  const known = symptoms.find(([pattern]) => pattern.test(output))?.[1];
  return known ?? forProgram ?? 'fix the cause that its output names, then deploy again';
}
