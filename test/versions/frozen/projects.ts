/** The projects that a fixture deploys. Each uses the fields that the release's protocol has. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestImage, writeImage } from '../../support/images.ts';

/** The first protocol that stores each of these. */
export const since = {
  backups: 2,
  services: 3,
  domains: 4,
  snapshots: 5,
  redis: 6,
  images: 7,
  moves: 8,
  rounds: 9,
  overlays: 9,
  localCopies: 9,
  leftovers: 9,
  records: 9,
};

export const login = 'ann:tulip-meadow';
/** A schedule that is seldom due when a fixture is opened. */
export const rarely = '0 3 29 2 *';

function writeProject(dir: string, manifest: object, files: Record<string, string> = {}): void {
  rmSync(dir, { recursive: true, force: true });
  for (const [path, content] of Object.entries({ ...files, 'claudecluster.yaml': JSON.stringify(manifest) })) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), content);
  }
}

/** A request for /add/ROW adds a row to all its data. Every answer is the output of `page.sh`. */
const server = `
const { execFile } = require('node:child_process');
require('node:http').createServer((request, response) => {
  const row = request.url.startsWith('/add/') ? request.url.slice(5) : '';
  if (request.url === '/healthz') return response.end();
  execFile('sh', ['-e', 'page.sh', row, process.argv[2] ?? ''], (error, stdout, stderr) => {
    response.writeHead(error ? 500 : 200).end(stdout + stderr);
  });
}).listen(process.env.PORT, '127.0.0.1');
`;

export const redis = 'redis-cli --no-auth-warning -u "$REDIS_URL"';

function pageOf(protocol: number, version: string): string {
  const lines = [
    `echo shop ${version}`,
    'echo secret $TOKEN',
    'echo argument $2',
    '[ -z "$1" ] || echo $1 >> uploads/rows',
    'echo files $(cat uploads/rows)',
  ];
  if (protocol >= since.domains) lines.push('echo built $(cat built)', 'echo expanded $GREETING');
  if (protocol >= since.snapshots)
    lines.push(
      `[ -z "$1" ] || psql -q "$DATABASE_URL" -c "INSERT INTO kept VALUES ('$1')"`,
      `echo postgres $(psql "$DATABASE_URL" -Atc "SELECT name FROM kept WHERE similarity(name, name) = 1")`,
    );
  if (protocol >= since.redis)
    lines.push(`[ -z "$1" ] || ${redis} RPUSH kept $1 > /dev/null`, `echo redis $(${redis} LRANGE kept 0 -1)`);
  return lines.join('\n');
}

const common = { soak: '500ms', stop: '1s', run: 'node server.cjs', health: '/healthz', hosts: ['n1'] };

/** A broken shop exits at its start. */
export function writeShop(dir: string, protocol: number, version: string, isBroken = false): void {
  const manifest = {
    ...common,
    name: 'shop',
    // Format 1 pasted the values into a script, even between single quotes.
    run: ['sh', '-c', "exec node server.cjs '$TOKEN'"],
    port: 3000,
    data: ['uploads'],
    requires: ['TOKEN'],
    releaseCommand: 'sh -e migrate.sh',
    ...(protocol >= since.domains && {
      run: ['node', 'server.cjs', '$TOKEN'],
      port: undefined,
      domain: 'shop.localhost',
      env: { GREETING: { expand: 'hello $TOKEN' } },
      build: `echo by-${version} > built`,
      runtime: 'none',
      processes: { worker: { run: 'sleep infinity' } },
      schedule: { tidy: { at: rarely, run: 'test -s built' } },
    }),
    ...(protocol >= since.snapshots && { database: 'postgres', assets: { '/assets': 'assets' } }),
    ...(protocol >= since.redis && {
      redis: true,
      uses: ['api'],
      routes: { '/api': 'api' },
      access: { password: 'LOGIN', except: ['/api'] },
    }),
  };
  const schema = 'CREATE EXTENSION IF NOT EXISTS pg_trgm; CREATE TABLE IF NOT EXISTS kept (name text)';
  writeProject(dir, manifest, {
    'server.cjs': isBroken ? 'console.error("Error: this shop is broken"); process.exit(1);' : server,
    'page.sh': pageOf(protocol, version),
    'migrate.sh': `touch uploads/rows\n${protocol >= since.snapshots ? `psql "$DATABASE_URL" -c "${schema}"` : ''}`,
    [`assets/${version}.txt`]: `asset of ${version}\n`,
  });
}

export function writeApi(dir: string): void {
  writeProject(dir, { ...common, name: 'api', internal: true }, { 'server.cjs': server, 'page.sh': 'echo api' });
}

/** It has data and names no hosts, so the leader must know where the data is. A move needs a single host. */
export function writeNotes(dir: string, protocol: number): void {
  const page = '[ -z "$1" ] || echo $1 >> var/rows; echo notes $(cat var/rows 2> /dev/null)';
  const hosts = protocol >= since.moves ? common.hosts : undefined;
  const manifest = { ...common, name: 'notes', hosts, domain: 'notes.localhost', data: ['var'] };
  writeProject(dir, manifest, { 'server.cjs': server, 'page.sh': page });
}

/** It has SQLite and no snapshots, so its host copies the database before the migration, which adds the version. */
export function writeLedger(dir: string, version: string): void {
  const open = "const db = new (require('node:sqlite').DatabaseSync)('var/ledger.db');";
  const proxy = { domain: 'ledger.localhost', publicPorts: [], requestTimeout: '10m' };
  const manifest = { ...common, ...proxy, name: 'ledger', data: ['var'], releaseCommand: 'node migrate.cjs' };
  writeProject(dir, manifest, {
    'server.cjs': server,
    'migrate.cjs': `${open} db.exec("CREATE TABLE IF NOT EXISTS versions (name); INSERT INTO versions VALUES ('${version}')");`,
    'list.cjs': `${open} console.log(...db.prepare('SELECT name FROM versions').all().map(({ name }) => name));`,
    'page.sh': `echo ledger ${version} migrated $(node --no-warnings list.cjs)`,
  });
}

/** Its Redis outlives its removal. */
export function writeQueue(dir: string): void {
  writeProject(dir, { ...common, name: 'queue', run: 'sleep infinity', health: undefined, redis: true });
}

/** The smallest shell would be larger than all the rest of a fixture, so the image's only program just waits. */
export function kioskImage(files: Record<string, string> = {}): TestImage {
  const source = '.globl _start\n_start: mov $34, %eax\nsyscall\njmp _start\n';
  const compile = 'f=$(mktemp); cc -nostdlib -static -s -x assembler -o "$f" - && cat "$f"; rm "$f"';
  const pause = execFileSync('sh', ['-c', compile], { input: source });
  const layer = {
    'bin/pause': { content: pause, mode: 0o755 },
    'bin/wait': { hardLink: 'bin/pause' },
    'app/link': { link: '/bin/pause' },
    'var/lib/kiosk/stock': 'from the image\n',
  };
  return { layers: [layer, files], config: { Cmd: ['/bin/wait'], WorkingDir: '/app' } };
}

/** `moreData` are further lines of `data`. */
export function writeKiosk(dir: string, moreData: string[] = []): void {
  const data = ['/var/lib/kiosk', ...moreData];
  const fields = { run: undefined, health: undefined, image: { archive: 'kiosk.tar' }, data };
  writeProject(dir, { ...common, ...fields, name: 'kiosk' });
  writeImage(join(dir, 'kiosk.tar'), kioskImage());
}
