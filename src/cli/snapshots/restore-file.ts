/** The restore file: all that opens a service's repository, as variables that sh can source for restic. */
import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { createDisk, type Disk, errno, quietly } from '../../base/files.ts';
import { quoted } from '../../base/shell.ts';
import type { Context } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import type { RepositoryKeys } from '../../ports/snapshots.ts';
import { passwordDigits, restoreMarker } from '../../project/pack/restore-marker.ts';
import { readSecretInput } from '../secret-input.ts';
import { bucketKeysOf } from './bucket-keys.ts';
import { isBucket, parseRepository } from './repository.ts';
import { variablesIn } from './variables.ts';

export const newPassword = (): string => restoreMarker + randomBytes(passwordDigits / 2).toString('hex');

/** PowerShell passes `~` on, and so does every shell after `--flag=`. */
export function pathOf({ cwd, env }: Context, file: string): string {
  return resolve(
    cwd,
    file.replace(/^~(?=[\\/])/, () => env.HOME ?? env.USERPROFILE ?? '~'),
  );
}

function textOf(service: string, { repository, password, s3 }: RepositoryKeys): string {
  const variables = {
    RESTIC_REPOSITORY: repository,
    RESTIC_PASSWORD: password,
    AWS_DEFAULT_REGION: s3?.region,
    AWS_ACCESS_KEY_ID: s3?.accessKeyId,
    AWS_SECRET_ACCESS_KEY: s3?.secretAccessKey,
  };
  return [
    `# ${restoreMarker}file of ${service}.`,
    '# It opens all data and secrets in the snapshots. Keep it private, and away from the server.',
    `# To restore, run  claudecluster snapshots restore ${service} --from FILE`,
    '# With restic alone, run  . ./FILE && restic snapshots',
    ...Object.entries(variables).flatMap(([name, value]) => (value ? `export ${name}=${quoted(value)}` : [])),
    '',
  ].join('\n');
}

/** The file is durable when this returns. It never replaces a file or follows a link. Throws ClusterError 'usage'. */
export function createRestoreFile(
  file: string,
  service: string,
  keys: RepositoryKeys,
  disk: Disk = createDisk(),
): void {
  try {
    disk.create(file, textOf(service, keys), 0o600);
    disk.fsyncDir(dirname(file));
  } catch (cause) {
    // A partial file would block the next attempt.
    if (errno(cause) !== 'EEXIST') quietly(() => rmSync(file));
    const next = 'choose an unused name in a directory that you can write to';
    throw new ClusterError('usage', `cannot create ${file}`, { seen: errno(cause), next }, cause);
  }
}

/** Reads standard input for '-'. Throws ClusterError 'usage', also for the file of another service. */
export async function readRestoreFile(ctx: Context, given: string, service: string): Promise<RepositoryKeys> {
  if (given.includes('RESTIC_PASSWORD'))
    throw new ClusterError('usage', 'pass the path of the restore file, not its contents');
  const file = given === '-' ? given : pathOf(ctx, given);
  const source = given === '-' ? 'standard input' : file;
  const pasting: Context = { ...ctx, readInput: (prompt) => ctx.readInput(prompt, true) };
  const text = await readSecretInput(pasting, { what: 'restore file', flag: '--from', file });
  const variables = variablesIn(text, source);
  const [named, password] = [variables('RESTIC_REPOSITORY'), variables('RESTIC_PASSWORD')];
  const isCut = password.startsWith(restoreMarker) && password.length !== restoreMarker.length + passwordDigits;
  if (named === '' || password === '' || isCut)
    throw new ClusterError('usage', `${source} is not a complete restore file`, {
      seen: `no intact ${named === '' ? 'RESTIC_REPOSITORY' : 'RESTIC_PASSWORD'}`,
      wanted: 'the file that `claudecluster snapshots setup` wrote, as plain text',
    });
  const [, owner = service] = new RegExp(`${restoreMarker}file\\sof\\s([a-z0-9-]+)\\.`).exec(text) ?? [];
  if (owner !== service)
    throw new ClusterError('usage', `${source} is the restore file of ${owner}, not of ${service}`, {
      next: `use one repository and one restore file for each service and environment; \`snapshots restore\` with --copy-of ${owner} copies that data`,
    });
  const repository = parseRepository(named);
  return { repository, password, ...(isBucket(repository) && { s3: bucketKeysOf(variables, source) }) };
}
