/** The applications that are deployed. Each listens on $PORT, serves /healthz, and answers / with "NAME VERSION". */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { echoRoute } from '../../../test/hosts/support/traffic.ts';
import { cache, hostTree } from '../../../test/hosts/support/tree.ts';
import { repoRoot } from '../../../test/support/cli.ts';

const run = promisify(execFile);

export interface App {
  /** The name of its service and of its directory. */
  name: string;
  run: string;
  /** Seconds that a start may take. */
  ready: number;
  /** Seconds that a host is out of rotation before it restarts. 0 means that there is no load balancer. */
  drain: number;
  /** claudecluster serves it under this name, and starts each version beside the old one. */
  domain?: string;
  /** Returns the manifest for the directory that `create` has filled. Default: that of ways/, with the fields above. */
  manifest?(dir: string): object;
  /** Writes the files that all versions share. */
  create(dir: string): Promise<void>;
  /** Writes the one file that makes this version. */
  change(dir: string, version: number): Promise<void>;
}

/** Returns the directory that `make` has filled for this recipe, now or in an earlier run. */
export async function cached(recipe: string, make: (dir: string) => Promise<unknown>): Promise<string> {
  const dir = join(cache, `bench-${createHash('sha256').update(recipe).digest('hex').slice(0, 12)}`);
  if (existsSync(dir)) return dir;
  const fresh = `${dir}.${process.pid}`;
  try {
    mkdirSync(fresh, { recursive: true });
    await make(fresh);
    renameSync(fresh, dir);
    return dir;
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}

/** From this version on, `nodeRed` and `shop` crash at start. */
export const crashingFrom = 100;

const nodeRedSettings = `module.exports = {
  uiPort: process.env.PORT,
  httpAdminRoot: '/admin',
  flowFile: __dirname + '/flows.json',
  credentialSecret: false,
  externalModules: { palette: { allowInstall: false } },
};
if (require('./flows.json')[0].label >= ${crashingFrom}) throw new Error('this version crashes at start');`;

export const nodeRed: App = {
  name: 'node-red',
  run: 'node node_modules/node-red/red.js --settings settings.js --userDir $STATE_DIRECTORY --no-telemetry',
  ready: 60,
  drain: 0,
  async create(dir) {
    // The date pins the indirect dependencies.
    const install = ['install', '--save-exact', '--before=2026-12-01', 'node-red@4.1.18'];
    const installed = await cached(install.join(' '), (cwd) => {
      writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name: 'flows', version: '1.0.0' }));
      return run('npm', [...install, '--prefix', cwd]);
    });
    await run('cp', ['-a', `${installed}/.`, dir]);
    writeFileSync(join(dir, 'settings.js'), nodeRedSettings);
  },
  async change(dir, version) {
    const nodes = [
      ...['/', '/healthz'].map((url, at) => ({
        id: `in${at}`,
        type: 'http in',
        method: 'get',
        url,
        wires: [['text']],
      })),
      { id: 'text', type: 'template', field: 'payload', template: `node-red ${version}\n`, wires: [['respond']] },
      { id: 'respond', type: 'http response', wires: [] },
    ];
    const tab = { id: 'main', type: 'tab', label: `${version}` };
    const flows = [tab, ...nodes.map((node) => ({ ...node, z: 'main', x: 0, y: 0 }))];
    writeFileSync(join(dir, 'flows.json'), JSON.stringify(flows));
  },
};

/** The script notices a crash only by `ready`, so that is short. */
export const nodeRedWithDomain: App = { ...nodeRed, name: 'flows', domain: 'flows.test', ready: 15 };

const goPackages = ['golang-go', 'golang-github-aws-aws-sdk-go-dev', 'golang-github-prometheus-client-golang-dev'];

/** Each version is compiled from changed code, so addresses shift as in a real build, which rsync's delta feels. */
export const binary: App = {
  name: 'binary',
  run: './server',
  ready: 60,
  drain: 0,
  create: async () => {},
  async change(dir, version) {
    const route = (at: number): string =>
      `http.HandleFunc("/new/${at}", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, ${at}, r.URL) })\n`;
    const source = readFileSync(new URL('server.go', import.meta.url), 'utf8')
      .replace('VERSION', String(version))
      .replace(/\/\/ Each version.*/, Array.from({ length: version }, (_, at) => route(at)).join(''));
    const tree = await hostTree(goPackages);
    const built = await cached(tree + source, (cwd) => {
      writeFileSync(join(cwd, 'server.go'), source);
      const paths = { GOPATH: join(tree, 'usr/share/gocode'), GOCACHE: join(cache, 'go-build') };
      const env = { ...paths, GO111MODULE: 'off', CGO_ENABLED: '0' };
      return run(join(tree, 'usr/bin/go'), ['build', '-trimpath', 'server.go'], { cwd, env });
    });
    copyFileSync(join(built, 'server'), join(dir, 'server'));
  },
};

/** contrib/examples/node behind a load balancer. It records each start in its state directory. */
export const shop: App = {
  name: 'shop',
  run: 'node server.js',
  ready: 10,
  drain: 2,
  async create(dir) {
    const program = [
      readFileSync(join(repoRoot, 'contrib/examples/node/server.js'), 'utf8'),
      "import { writeFileSync } from 'node:fs';",
      "writeFileSync(process.env.STATE_DIRECTORY + '/started-' + version, '');",
      `if (version >= ${crashingFrom}) throw new Error('this version crashes at start');`,
      echoRoute,
    ];
    writeFileSync(join(dir, 'server.js'), program.join('\n'));
  },
  async change(dir, version) {
    writeFileSync(join(dir, 'package.json'), JSON.stringify({ name: 'shop', version: `${version}`, type: 'module' }));
  },
};

const fillModules = fileURLToPath(new URL('fill-modules.js', import.meta.url));

/** The shop with this many files in its `node_modules`. */
export const manyFiles = (count: number): App => ({
  ...shop,
  name: `files-${count}`,
  ready: 60,
  drain: 0,
  async create(dir) {
    await shop.create(dir);
    await run(process.execPath, [fillModules, String(count)], { cwd: dir });
  },
});

/** The same files, which an `install` writes on the server. */
export const manyInstalledFiles = (count: number): App => ({
  ...manyFiles(count),
  domain: `files-${count}.test`,
  manifest: () => ({
    install: `node fill-modules.js ${count}`,
    installFiles: ['fill-modules.js'],
    run: shop.run,
    health: '/healthz',
    domain: `files-${count}.test`,
  }),
  async create(dir) {
    copyFileSync(fillModules, join(dir, 'fill-modules.js'));
    writeFileSync(join(dir, 'package.json'), JSON.stringify({ name: 'shop', version: '1.0.0', type: 'module' }));
  },
  async change(dir, version) {
    const program = `import { createServer } from 'node:http';
      createServer((_, response) => response.end('shop ${version}')).listen(process.env.PORT, '127.0.0.1');`;
    writeFileSync(join(dir, 'server.js'), program);
  },
});
