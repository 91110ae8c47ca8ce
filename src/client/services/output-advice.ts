/** Finds the remedy in the output of a process, a job or a run that has failed. Only its readers get this advice. Pure. */
import { posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { isRoot, type KnownImage } from '../../ports/images.ts';
import { dataRoot } from '../../services/data.ts';
import { type DeniedWrite, findDeniedWrite, parseDeniedWrite } from '../../services/denied-write.ts';
import { linesOfFailure } from '../../services/failure-lines.ts';
import { adviseOnImage } from '../../services/image-advice.ts';
import { failsCron, failsMigration, missingProgramIn, usesSnap } from '../../services/start-steps.ts';
import { isCache } from '../../services/writable-paths.ts';
import { plainOutput } from './error-line.ts';

const pathLengthMax = 200;
const dataFirst =
  'in the manifest: under `data` if its files must survive deployments, or under `writable` for a cache';
const writableFirst =
  'in the manifest: under `writable` for a cache, or under `data` if its files must survive deployments';

const missingPort = /Missing environment variable "PORT"|KeyError: 'PORT'|key not found: "PORT"/;
const portAdvice =
  'the host gives PORT only to `web`, and a fixed `port` also to jobs and runs. Set any number, such as `PORT: 3333`, in `env`, or in the `env` of a worker.';

function adviseOnCron(image: KnownImage | undefined): string {
  const schedule = 'Remove its start, and list the jobs under `schedule` in the manifest.';
  if (isRoot(image)) return `cron has failed, and runs no jobs. ${schedule}`;
  const asRoot = image === undefined ? '' : ' Or write `user: root` under `image`.';
  return `cron cannot run jobs as an ordinary user. ${schedule}${asRoot}`;
}

const snapAdvice = 'a snap cannot run in a service. Install the browser as docs/operating/ubuntu.md#browsers says.';

export interface AdviceOptions {
  /** An adopted unit has neither field. Default: false. */
  isAdopted?: boolean;
  /** For a reader who does not get the output. Default: false. */
  hidesPath?: boolean;
  /** The image in which the program ran. Default: it ran on the host. */
  image?: KnownImage | undefined;
  /** The service's `data` directories. Default: it has none. */
  data?: { service: string; paths: string[] } | undefined;
}

const deniedOwner = /permission denied|AccessDeniedException|readonly database|unable to open database/i;

/** Returns null unless files in `data` that belong to root can explain the output. SQLite seldom names its file. */
function adviseOnOwner(output: readonly string[], { data, image }: AdviceOptions): string[] | null {
  if (data === undefined || data.paths.length === 0) return null;
  const state = `/var/lib/private/claudecluster-services/${data.service}`;
  const remedy = `run \`chown -R --reference=${state} ${dataRoot(state)}\` on the host.`;
  const ofOlderCopies = ` If the image has copied them under claudecluster 0.8.0, run \`chmod -R u+w ${dataRoot(state)}\` there.`;
  const resolve = (path: string): string => posix.resolve(image ? (image.workdir ?? '/') : '/release', path);
  const isData = (path: string): boolean => data.paths.some((dir) => isWithin(resolve(path), resolve(dir)));
  const lines = output.filter((text) => deniedOwner.test(text));
  const writes = lines.flatMap((text) => parseDeniedWrite(text, image ? 'image' : 'directory') ?? []);
  if (
    lines.some((text) => text.includes(`/${dataRoot('')}/`)) ||
    writes.some(({ path }) => path !== null && isData(path))
  )
    return [
      `it cannot write a file in \`data\`. If root has copied files there, ${remedy}${image ? ofOlderCopies : ''}`,
    ];
  if (writes.length === 0 || writes.some(({ path, target }) => target !== 'sqlite' || path !== null)) return null;
  return [
    `SQLite cannot write its database. If root has copied it into \`data\`, ${remedy}`,
    ...(image ? [] : [sqliteOutsideData]),
  ];
}

const sqliteOutsideData =
  'a database outside `data` is read-only. List its directory under `data` in the manifest, not the file.';

function adviseOnWrite({ path, target }: DeniedWrite, { isAdopted, hidesPath }: AdviceOptions): string {
  const named = path === null || hidesPath ? null : plainOutput(path.slice(0, pathLengthMax));
  const subject = named ?? { file: 'a file', directory: 'a directory', sqlite: 'its database' }[target];
  const directory = target === 'directory' ? path : path && posix.dirname(path);
  const fields = target !== 'sqlite' && directory !== null && isCache(directory) ? writableFirst : dataFirst;
  if (isAdopted)
    return `it cannot write ${subject}. The release is read-only, except for what stays on the host (docs/reference/adoption-rules.md).`;
  if (target === 'sqlite')
    return `SQLite cannot write ${subject}. The release is read-only, so keep the file in a directory that you list ${fields}. List that directory, not the file.`;
  if (path?.startsWith('/'))
    return `it cannot write ${subject}, which is read-only for a service. Use $STATE_DIRECTORY, or a directory that you list ${fields}.`;

  const problem = `it cannot write ${subject}, because the release is read-only`;
  if (target === 'directory') return `${problem}. List that directory ${fields}.`;
  if (path === null || path.includes('/')) return `${problem}. List its directory ${fields}.`;
  return `${problem}. It must be a directory, or in one, that you list ${fields}.`;
}

/** Returns sentences for notes, from the whole output of a program that has ended with a failure. */
export const adviseOnOutput = (output: readonly string[], options: AdviceOptions = {}): string[] =>
  adviseOnLines(linesOfFailure(output), options);

/** Like `adviseOnOutput`, for lines that are known to matter. */
export function adviseOnLines(all: readonly string[], options: AdviceOptions): string[] {
  const { image } = options;
  // The lines of cron have their own remedy.
  const output = all.filter((text) => !failsCron(plainOutput(text), image));
  const ofOwner = options.isAdopted ? null : adviseOnOwner(output, options);
  const write = image || ofOwner ? null : findDeniedWrite(output);
  return [
    ...(ofOwner ?? []),
    ...(image ? adviseOnImage(output.map(plainOutput), image) : []),
    ...(write === null ? [] : [adviseOnWrite(write, options)]),
    ...(output.some((text) => missingPort.test(text)) ? [portAdvice] : []),
    ...(output.some(usesSnap) ? [snapAdvice] : []),
    ...(output.length < all.length ? [adviseOnCron(image)] : []),
  ];
}

/** Returns the remedies for the lines of one step, after which the process has gone on. */
export function adviseOnIgnoredStep(lines: readonly string[], service: string, options: AdviceOptions): string[] {
  const text = lines.at(-1) ?? '';
  if (failsCron(text, options.image)) return [adviseOnCron(options.image)];
  if (failsMigration(text))
    return [
      `a migration logged an error, so the schema may be incomplete. Read \`claudecluster logs ${service}\`. Move the migration to \`releaseCommand\`, where a failure stops the deployment.`,
    ];
  const missing = missingProgramIn(text);
  if (missing !== undefined)
    return [`${missing} is not installed. Install it or remove that step, and begin the script with \`set -e\`.`];
  return adviseOnLines(lines, options);
}
