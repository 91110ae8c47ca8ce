/** Runs the system's tar for the archives that the library cannot read: xz, bzip2, zstd, and sparse files. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { createTail } from '../base/process-output.ts';

/** Long enough for a large release on a slow disk. */
const timeoutMs = 600_000;

/** Throws an Error with tar's reason, or the error of `onLine`. */
async function runTar(args: string[], env: NodeJS.ProcessEnv, onLine: (line: string) => void): Promise<void> {
  // The messages and the listing are matched below.
  const options = { env: { ...env, LC_ALL: 'C' }, timeout: timeoutMs };
  const child = spawn('tar', args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  const stderr = createTail(8192);
  child.stderr.on('data', stderr.add);
  const ended = new Promise<unknown>((done) => child.once('error', done).once('close', done));
  try {
    for await (const line of createInterface(child.stdout)) onLine(line);
  } catch (thrown) {
    child.kill();
    child.stdout.destroy();
    throw thrown;
  }
  const result = await ended;
  if (result === 0) return;
  if (result instanceof Error) throw new Error(`this kind of archive needs the program tar (${result.message})`);
  // An archive from macOS causes a warning for each file.
  const reason = stderr
    .text()
    .split('\n')
    .find((line) => /^tar\b/.test(line) && !line.includes('Ignoring unknown extended header'));
  throw new Error(reason ?? `tar ended with ${result ?? 'a signal'}`);
}

export function listWithTar(
  file: string,
  env: NodeJS.ProcessEnv,
  onEntry: (path: string, sizeBytes: number) => void,
): Promise<void> {
  return runTar(['--list', '--verbose', '--numeric-owner', '--file', file], env, (line) => {
    const [, size = '0', path = ''] = /^\S+ \S+ +(\d+) \S+ \S+ +(.*?)(?: (?:->|link to) .*)?$/.exec(line) ?? [];
    onEntry(path, Number(size));
  });
}

/** tar keeps all paths inside `dir`. Modes are part of a build hash; owners are not. */
export function extractWithTar(file: string, dir: string, env: NodeJS.ProcessEnv): Promise<void> {
  const args = ['--extract', '--file', file, '--directory', dir, '--same-permissions', '--no-same-owner'];
  return runTar(args, env, () => {});
}
