/** The task 'survey'. It runs beside other tasks, so it leaves `work/` alone. Only its steps read the service's files. */
import { execFile } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import { makeDir } from '../../base/files.ts';
import { type Fields, isCount, isRecord, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { type DataSurvey, partialCopyId } from '../../ports/moves.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { loadList } from '../../release/stored-list.ts';
import { deleteTrees } from '../../release/trash.ts';
import { hasFiles, redis } from '../../services/databases.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { describeLink, findLinkedData, mountsIn, volumeAdvice } from '../../services/volumes.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { readSeal } from '../service/start/seal.ts';
import { inodeOf, rehearseSwap } from './aside.ts';
import { type Conductor, checked, isTexts, spareBytesOf, step } from './step.ts';

type Obstacle = DataSurvey['obstacles'][number];
type Measured = Pick<DataSurvey, 'bytes' | 'files' | 'obstacles' | 'notes' | 'data'>;

const obstaclesMax = 20;
const namesMax = 2_000;

/** Throws errno errors. */
export const findMounts = ({ state }: Conductor): Obstacle[] =>
  mountsIn(state).map((path) => ({
    seen: `${JSON.stringify(path)} is a mount, which a move would leave behind`,
    next: `move its files into the state directory and unmount it, or ${volumeAdvice}`,
  }));

async function findSwapObstacles(run: Conductor): Promise<Obstacle[]> {
  const mounts = findMounts(run);
  if (mounts.length > 0) return mounts;
  const dir = join(run.store, `survey-${run.id}`);
  try {
    makeDir(dir);
    await rehearseSwap(run, dir);
    return [];
  } catch (thrown) {
    if (!(thrown instanceof ClusterError)) throw thrown;
    return [{ seen: [thrown.message, thrown.detail.seen].filter(Boolean).join(': '), next: thrown.detail.next ?? '' }];
  } finally {
    await deleteTrees([dir]);
  }
}

async function findLinks(run: Conductor, spec: ServiceSpec | null): Promise<Obstacle[]> {
  return (await findLinkedData(run, spec ?? {})).map((link) => ({
    seen: `${describeLink(run.state, link)}, whose files a move would leave behind`,
    next: `move the files back and delete the link, or ${volumeAdvice}`,
  }));
}

const isObstacles = (value: unknown): value is Obstacle[] =>
  Array.isArray(value) && value.every((one) => isRecord(one) && isText(one.seen, 8192) && isText(one.next, 8192));

/** Only a running PostgreSQL names its extensions and locales. */
async function measureWithDatabase(run: Conductor, spec: ServiceSpec | null): Promise<Fields> {
  const measure = (): Promise<Fields> => step(run, 'measure', { inode: inodeOf(run.state) }, { state: run.state });
  const first = await measure();
  const isDown = isRecord(first.postgres) && first.postgres.extensions === null;
  if (!isDown || spec === null || readSeal(run.base) !== undefined) return first;
  return run.databases.postgres.start().then(measure, () => first);
}

async function measureData(run: Conductor, spec: ServiceSpec | null): Promise<Measured> {
  const { state, mask } = run;
  // The sandbox would create a missing directory, and may fail to start with a mount.
  if (!lstatSync(state, { throwIfNoEntry: false })?.isDirectory() || findMounts(run).length > 0)
    return { bytes: 0, files: 0, obstacles: [], notes: [], data: {} };
  const { bytes, files, obstacles, postgres } = await measureWithDatabase(run, spec);
  const found: Measured = {
    bytes: checked('measure', bytes, isCount),
    files: checked('measure', files, isCount),
    obstacles: checked('measure', obstacles, isObstacles),
    notes: [],
    data: hasFiles(redis, state) ? { redis: true } : {},
  };
  if (!isRecord(postgres)) return found;
  const extensions = checked('measure', postgres.extensions ?? [], isTexts).slice(0, namesMax);
  found.data.postgres = { major: checked('measure', postgres.major, isCount), extensions: extensions.map(mask) };
  found.data.locales = checked('measure', postgres.locales, isTexts).slice(0, namesMax).map(mask);
  if (postgres.extensions === null)
    found.notes.push(
      `The PostgreSQL of ${run.service} does not answer, so its extensions and locales were not checked.`,
    );
  return found;
}

/** `du` follows no link. It prints its sum even if a file has vanished meanwhile. Never rejects. */
function measurePartialCopy({ store, signal }: Conductor): Promise<number> {
  const dir = join(store, partialCopyId);
  if (!existsSync(dir)) return Promise.resolve(0);
  const options = { env: { PATH: process.env.PATH }, signal };
  return new Promise((resolve) =>
    execFile('du', ['-sxB1', dir], options, (_error, stdout) => resolve(Number.parseInt(stdout, 10) || 0)),
  );
}

function describeEnvironment({ envFile }: Conductor, salt: string): DataSurvey['environment'] {
  const variables = Object.entries(readEnvFile(envFile).values).sort(([one], [other]) => (one < other ? -1 : 1));
  const digest = createHmac('sha256', salt).update(JSON.stringify(variables)).digest('hex');
  return { file: envFile, digest: variables.length === 0 ? '' : digest };
}

function noteLeftBehind({ service, findOperatorFiles }: Conductor, spec: ServiceSpec | null): string[] {
  const files = findOperatorFiles?.() ?? [];
  const ports = spec?.network?.hostPorts ?? [];
  return [
    ...files.map((file) => `${file} stays on the old host. Copy it to the new one first if ${service} needs it.`),
    ...ports.map((port) => `\`image.hostPorts\`: ${service} will reach port ${port} of the new host, not of the old.`),
  ];
}

export async function survey(run: Conductor, { salt }: { salt: string }): Promise<DataSurvey> {
  const { base, state, mask } = run;
  const { release } = releaseOfData(base);
  const spec = readSpec(releasePath(base, release));
  // Without systemd, a step that ends takes all processes of its task with it, so no two may overlap.
  const { installed, hasRsync } = await step(run, 'programs', {}, {});
  const [measured, ofSwap, links, partialBytes, list] = await Promise.all([
    measureData(run, spec),
    findSwapObstacles(run),
    findLinks(run, spec),
    measurePartialCopy(run),
    spec && loadList(base, release).catch(() => null),
  ]);
  const ofRsync = hasRsync === true ? [] : [{ seen: 'rsync is not installed', next: 'install the package rsync' }];
  const obstacles = [...ofRsync, ...ofSwap, ...measured.obstacles, ...links];
  return {
    ...measured,
    directory: state,
    spareBytes: await spareBytesOf(run),
    partialBytes,
    ...(list?.entries.some(({ path }) => /(^|\/)pyvenv\.cfg$/.test(path)) && { hasVirtualenv: true as const }),
    notes: [...measured.notes, ...noteLeftBehind(run, spec)].map(mask),
    environment: describeEnvironment(run, salt),
    obstacles: obstacles.slice(0, obstaclesMax).map(({ seen, next }) => ({ seen: mask(seen), next: mask(next) })),
    // The step reads only the host's own programs, and the leader checks the fields.
    installed: checked('programs', installed, isRecord) as DataSurvey['installed'],
  };
}
