/** Recognises a step that has failed without ending its process, in output that is untrusted. Pure. */
import { posix } from 'node:path';
import { findMissingProgram } from '../base/missing-program.ts';
import { type ImageUser, isRoot } from '../ports/images.ts';
import { parseDeniedWrite } from './denied-write.ts';
import {
  bindsForeignAddress,
  isImageSign,
  meetsReadOnlyImage,
  obstacleIn,
  refusesRoot,
  rootSignIn,
  wantsLowPort,
} from './image-signs.ts';
import { parseRefusedConnection } from './refused-connection.ts';
import { isHarmless, isOpenPath, type ReleasePaths } from './release-writes.ts';

export const failedStepsMax = 8;

export interface StartedRelease extends ReleasePaths {
  /** Only for an image. */
  user?: ImageUser | undefined;
}

/** Debian's cron may start as an ordinary user, but it then cannot set the groups of any job. */
const cronStart = /^\W*Starting (periodic command scheduler|crond?:)/;
const cronSigns = [
  /^(\/usr\/s?bin\/)?(crond?|crontab)(\[\d+\])?: .*(can't|cannot|not permitted|denied|read-only|unrecognized|must be)/i,
  /\b(crond?|crontab): (command )?not found$/,
  /^(\/var\/spool\/cron\S*|crontabs\S*): .*(read-only file system|permission denied)/i,
  /^seteuid: (Operation not permitted|Invalid argument)$/,
];

/** Whether the line shows a cron that will run no job. */
export function failsCron(text: string, release: Pick<StartedRelease, 'user'> | undefined): boolean {
  const line = text.slice(0, 500).trim();
  return cronSigns.some((sign) => sign.test(line)) || (cronStart.test(line) && !isRoot(release));
}

const migrationSigns = [
  // A traceback through the command of Django or Alembic
  /commands\/migrate\.py", line \d+|^Applying \S+\.\.\.Traceback|, line \d+, in run_migrations/,
  // Rails, Prisma and Laravel
  /all later migrations canceled|migrate found failed migrations|^\d{4}_\d\d_\d\d_\w+ .*s FAIL$/,
  /\bmigrations? (file )?("[^"]+" )?(has |have )?failed\b(?!\W+0\b)/i,
  /\b(error (during|running|applying)|(failed|unable) to (run|apply)) (the )?(database )?migrations?\b/i,
  // Many scripts create their tables at every start, and ignore that error.
  /^psql:\S+:\d+: ERROR: (?!.*already exists)/,
];

export const failsMigration = (text: string): boolean =>
  migrationSigns.some((sign) => sign.test(text.slice(0, 500).trim()));

/** Applications often try optional programs with `sh -c`, so only the line of a script counts. */
export const missingProgramIn = (text: string): string | undefined =>
  /^(?!(?:\S*\/)?(?:ba|da|a)?sh: )[\w-]*[./][\w./-]+: (?:line )?\d+: ([\w./-]{1,100}): (?:command )?not found$/.exec(
    text.trim(),
  )?.[1];

export const usesSnap = (text: string): boolean =>
  /is not a snap cgroup|requires the \w+ snap to be installed/.test(text);

/**
 * Returns a name for the step that stays the same from one start and one release to the next, or null for any other line.
 * `text` has no colours.
 */
export function nameFailedStep(text: string, paths: StartedRelease): string | null {
  if (failsCron(text, paths)) return 'cron';
  if (isHarmless(text)) return null;
  if (usesSnap(text)) return 'snap';
  if (failsMigration(text)) return 'migration';
  const missing = missingProgramIn(text);
  if (missing !== undefined) return `missing ${missing}`;
  const isImage = paths.workdir !== undefined;
  const obstacle = isImage ? obstacleIn(text) : undefined;
  if (obstacle !== undefined) return obstacle;
  if (isRoot(paths) && refusesRoot(text)) return 'refused root';
  const rootSign = isImage && !isRoot(paths) ? rootSignIn(text) : undefined;
  if (rootSign !== undefined) return `root ${rootSign}`;
  if (isImage && wantsLowPort(text)) return 'low port';
  if (isImage && bindsForeignAddress(text)) return 'address';
  if (isImage && !meetsReadOnlyImage(text)) return null;

  const write = parseDeniedWrite(text);
  if (write === null || (!isImage && write.path !== null && isOpenPath(write.path, paths))) return null;
  if (/^\/(proc|sys|dev)\//.test(write.path ?? '') || /^sysctl: /.test(text)) return null;
  // A temporary file has another name each time.
  return `${programIn(text)} ${posix.dirname(write.path ?? '')}`.slice(0, 200);
}

const programIn = (text: string): string => /[a-z]{2,}/i.exec(text)?.[0] ?? '';

/**
 * Like `nameFailedStep`, but it also names the lines that get no note, and that advice would take for the cause of a
 * failure. A later release that fails is compared by these names with the one that serves.
 */
export function nameComplaint(text: string, paths: StartedRelease): string | null {
  const step = nameFailedStep(text, paths);
  if (step !== null) return step;
  const connection = parseRefusedConnection(text);
  if (connection !== null) return `refused ${connection.to === 'loopback' ? connection.port : connection.to}`;
  const missing = findMissingProgram(text);
  if (missing !== undefined) return `missing ${missing}`;
  if (!isImageSign(text) && parseDeniedWrite(text) === null) return null;
  // A recursive step complains about each file, so only the top of the path counts.
  const [top = ''] = /(?<=[\s'"‘])(\/[a-z.][\w.-]*){1,3}/i.exec(text) ?? [];
  return `harmless ${programIn(text)} ${top}`.slice(0, 200);
}
