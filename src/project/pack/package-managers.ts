/** What we know about each package manager of Node.js, as one table. choose-manager.ts applies it to a project. Pure. */

export interface PackageManager {
  /** Also the name of its program. */
  name: 'npm' | 'pnpm' | 'yarn' | 'bun';
  /** Its other programs, with the arguments of the main program that they stand for. */
  aliases: Record<string, string>;
  lockFiles: string[];
  /** One of these shows that it has installed the project. */
  traces: string[];
  /** The range of versions for a project that names none. `lock` is the start of its lock file, or ''. */
  versionsFor(lock: string): string;
  /** The npm package that has this major version. */
  packageOf(major: number): string;
  /** The commands of a proposal. With a lock file, they fail rather than install other versions. */
  install(major: number, isLocked: boolean): string[];
  /** Shell commands that let it start scripts in a release, which is read-only and lacks the build's caches. */
  inRelease: string[];
  skippedScripts: SkippedScripts;
}

/** Current managers run the install scripts of dependencies only if the project approves them. */
interface SkippedScripts {
  /** A shell command that lists them even if the installation was silent. */
  query?: string;
  /** Finds the packages in the output of a build and of `query`. */
  find(output: string): string[];
  /** Says how to approve the packages. `settings` is the text of package.json and pnpm-workspace.yaml. */
  remedy(names: string[], output: string, settings: string): string;
}

const captures = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, one = '']) => one);
const quoted = (names: string[], suffix = ''): string => names.map((name) => `"${name}"${suffix}`).join(', ');

const pnpm: PackageManager = {
  name: 'pnpm',
  aliases: { pnpx: 'dlx' },
  lockFiles: ['pnpm-lock.yaml'],
  traces: ['node_modules/.modules.yaml'],
  versionsFor(lock) {
    const own = /packageManagerDependencies:.{0,500}?\spnpm:\s+specifier:[^\n]*\s+version: (\d+\.\d+\.\d+)\s/s.exec(
      lock,
    );
    if (own?.[1] !== undefined) return own[1];
    const format = /^lockfileVersion: ['"]?(\d+)/m.exec(lock)?.[1];
    if (format === '5') return '7';
    if (format === '6') return '8';
    // Versions 9 to 12 share a format, but refuse each other's checksums of patches and hooks.
    if (/^( +hash|\w+Checksum): [a-z\d]{26,32}\r?$/m.test(lock)) return '9';
    return /^---|^patchedDependencies:\s+\S+ [\da-f]{64}/m.test(lock) ? '11' : '10';
  },
  packageOf: () => 'pnpm',
  install: (_, isLocked) => [isLocked ? 'pnpm install --frozen-lockfile' : 'pnpm install'],
  inRelease: ['export pnpm_config_verify_deps_before_run=false'],
  skippedScripts: {
    query: 'cat node_modules/.modules.yaml',
    find: (output) =>
      [
        ...captures(output, /Ignored build scripts: (.{1,4000}?)(?:help: )?Run[\s│]+"pnpm/gs),
        ...captures(output, /have build scripts that were ignored: (.*)/g),
        ...captures(output, /ignoredBuilds"?:( \[[^\]]*|(?:\n +- .*)+)/g),
      ]
        .flatMap((list) => list.match(/[@\w][^\s,'"│]*/g) ?? [])
        // A package from outside the registry is approved with its address.
        .map((name) => name.replace(/@\d.*|\.$/, '')),
    remedy(names, output, settings) {
      const isBeforeAllowBuilds = /pnpm(@| v)10\.(1?\d|2[0-5])\./.test(output);
      if (/^allowBuilds:/m.test(settings) && !isBeforeAllowBuilds)
        return `add ${names.map((name) => `\`"${name}": true\``).join(', ')} to \`allowBuilds\` in pnpm-workspace.yaml`;
      if (/pnpm(@| v)10\./.test(output) && settings.includes('onlyBuiltDependencies'))
        return `add ${quoted(names)} to \`onlyBuiltDependencies\``;
      return isBeforeAllowBuilds
        ? `add \`"pnpm": {"onlyBuiltDependencies": [${quoted(names)}]}\` to package.json`
        : `add \`allowBuilds: {${quoted(names, ': true')}}\` to pnpm-workspace.yaml`;
    },
  },
};

/** Yarn rewrites a lock file of another format, which `--immutable` forbids. */
const yarnOfFormat: Record<string, string> = { 4: '2', 5: '3.1', 6: '3', 8: '4.13', 9: '4.14' };

const yarn: PackageManager = {
  name: 'yarn',
  aliases: { yarnpkg: '' },
  lockFiles: ['yarn.lock'],
  traces: ['node_modules/.yarn-integrity', 'node_modules/.yarn-state.yml', '.pnp.cjs'],
  versionsFor(lock) {
    const metadata = /^__metadata:\s*(?:version: (\d+))?/m.exec(lock);
    return metadata === null ? '1' : (yarnOfFormat[metadata[1] ?? ''] ?? '4');
  },
  packageOf: (major) => (major < 2 ? 'yarn' : '@yarnpkg/cli-dist'),
  install(major, isLocked) {
    if (major < 2) return [isLocked ? 'yarn install --frozen-lockfile' : 'yarn install'];
    // A release starts without Yarn, so it needs node_modules.
    return ['export YARN_NODE_LINKER=node-modules', `yarn install --${isLocked ? '' : 'no-'}immutable`];
  },
  inRelease: [
    'export YARN_ENABLE_GLOBAL_CACHE=false',
    'if [ -f node_modules/.yarn-state.yml ]; then export YARN_NODE_LINKER=node-modules; fi',
  ],
  skippedScripts: {
    find: (output) => captures(output, /YN0004: [│ ]*(@?[^@\s]+)@/g),
    remedy: (names) =>
      `add \`"dependenciesMeta": {${quoted(names, ': {"built": true}')}}\` to package.json, and run \`yarn install\``,
  },
};

const npm: PackageManager = {
  name: 'npm',
  aliases: { npx: 'exec' },
  lockFiles: ['npm-shrinkwrap.json', 'package-lock.json'],
  traces: ['node_modules/.package-lock.json'],
  versionsFor: () => '*',
  packageOf: () => 'npm',
  install: (_, isLocked) => [isLocked ? 'npm ci' : 'npm install'],
  inRelease: [],
  skippedScripts: {
    // npm 11 lists the same packages, although it runs their scripts.
    query: '[ "$(npm --version | cut -d. -f1)" -ge 12 ] && npm install-scripts ls --json --loglevel=error',
    find: (output) => [
      ...captures(output, /install scripts blocked because.*((?:\nnpm warn \S+ {3}.*)+)/g).flatMap((list) =>
        captures(list, /^npm warn \S+ {3}(@?[^@\s]+)/gm),
      ),
      ...captures(output, /"key": "(@?[^@"]+)[^"]*",\s+"change": "pending"/g),
    ],
    remedy(names, _, settings) {
      // A package from outside the registry is approved by its address.
      const addresses = [...settings.matchAll(/"([^"\s]+)":\s*"((?:file|https?|git[\w+]*):[^"]+)"/g)];
      const keys = names.map((name) => addresses.find(([, one]) => one === name)?.[2] ?? name);
      return `add \`"allowScripts": {${quoted(keys, ': true')}}\` to package.json`;
    },
  },
};

const bun: PackageManager = {
  name: 'bun',
  aliases: { bunx: 'x' },
  lockFiles: ['bun.lock', 'bun.lockb'],
  traces: [],
  versionsFor: () => '1',
  packageOf: () => 'bun',
  install: (_, isLocked) => [isLocked ? 'bun install --frozen-lockfile' : 'bun install'],
  inRelease: [],
  skippedScripts: {
    query: 'bun pm untrusted',
    find(output) {
      const names = captures(output, /^\.\S*node_modules\/(\S+) @.*\n » /gm);
      // The installation only counts them, and the script may have removed node_modules.
      const isUnnamed = /^Blocked \d+ postinstall/m.test(output) && !output.includes('Found 0 untrusted');
      return names.length === 0 && isUnnamed ? ['the packages that `bun pm untrusted` lists'] : names;
    },
    remedy: (names) =>
      names.join().includes(' ')
        ? 'run `bun pm trust --all` in the project'
        : `add \`"trustedDependencies": [${quoted(names)}]\` to package.json, and run \`bun install\``,
  },
};

/** If nothing else decides between two lock files, the earlier manager's counts. */
export const packageManagers: PackageManager[] = [pnpm, yarn, npm, bun];

export const programsOf = ({ name, aliases }: PackageManager): string[] => [name, ...Object.keys(aliases)];

/** Whether shell commands have one of its programs as a word, which a path or a file name is not. */
export const isCalledIn = (commands: string, manager: PackageManager): boolean =>
  new RegExp(`(?<![\\w./@-])(${programsOf(manager).join('|')})(?![\\w./:=-])`).test(
    commands.replace(/(^|\s)#(?!!).*/g, ''),
  );
