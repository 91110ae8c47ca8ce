/**
 * `node test/versions/freeze.ts NAME` freezes the fixture of a release of releases.json. Run it once for each release,
 * as root on amd64, with a C compiler. Never freeze a release again to make a test pass.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, globSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { nodeFor } from '../../scripts/lib/runtime.js';
import { extractSource } from '../../sim/mixed/source.ts';
import { repoRoot } from '../support/cli.ts';
import { fixtureFile, writeArchive } from './frozen/archive.ts';
import { backupFile, caFile, contentFile, layeredDir, viewerFile } from './frozen/content.ts';
import { fill } from './frozen/fill.ts';
import { inside, startMachine } from './frozen/machine.ts';
import { since } from './frozen/projects.ts';
import { readRecords, shareTrials } from './frozen/records.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

/** The builds of claudecluster, logs and caches are large, and no later release depends on them. */
const omitted = ['*/releases/*', '*/compiled', '*/log/*', '*/data/etcd/member/wal/*.tmp'];

const release = releaseNamed(process.argv[2] ?? '');
const build = await buildOf(release);
// The daemons before 0.9.0 cannot reach etcd on Node.js 26.
const needsNode24 = (build.version.protocol?.max ?? 1) < since.moves;
await using machine = await startMachine(needsNode24 ? await nodeFor('amd64', 24) : process.execPath);
const top = machine.outside(inside.top);
cpSync(build.dir, machine.outside(inside.build), { recursive: true });
const content = await fill(machine);
if (content.protocol >= since.records) {
  const source = await extractSource(release);
  await shareTrials(machine, source);
  content.records = await readRecords(machine, source);
}
writeFileSync(machine.outside(contentFile), JSON.stringify(content, null, 1));
if (content.protocol >= since.images) {
  const program = join(repoRoot, 'test/versions/frozen/store-layers.ts');
  await machine.run([process.execPath, program, await extractSource(release), layeredDir]);
}

const cluster = machine.outside(inside.cluster);
for (const path of globSync(omitted, { cwd: cluster })) rmSync(join(cluster, path), { recursive: true });
// Most of a PostgreSQL is its write-ahead log, which it does not need after a clean shutdown. Root may not reset it.
for (const path of globSync('**/.claudecluster-postgres/PG_VERSION', { cwd: cluster }).map((one) =>
  join(cluster, one),
)) {
  const program = `/usr/lib/postgresql/${readFileSync(path, 'utf8').trim()}/bin/pg_resetwal`;
  execFileSync('unshare', ['--map-user=1', '--map-group=1', program, dirname(path)]);
}
const kept = [
  inside.cluster,
  inside.repository,
  inside.restoreFile,
  backupFile,
  caFile,
  viewerFile,
  layeredDir,
  contentFile,
];
const names = kept.map((path) => basename(path)).filter((name) => existsSync(join(top, name)));
const file = fixtureFile(release);
writeArchive(file, top, names);
console.log(`${file}: ${Math.ceil(statSync(file).size / 1000)} kB`);
