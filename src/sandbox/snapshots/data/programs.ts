/** Runs the programs of a step: the host's tools, and the commands of a release. */

import { execFile, spawn } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { createTail } from '../../../base/process-output.ts';
import { createGroupStopper } from '../../../base/tasks/run.ts';
import { realTimers, within } from '../../../base/within.ts';
import { ClusterError } from '../../../errors.ts';
import { imageSettingsOf } from '../../../release/image-settings.ts';
import { createData, type EarlierData } from '../../../services/data.ts';
import { createErrorCollector, tailWithErrors } from '../../../services/error-signs.ts';
import { createMask } from '../../../services/secrets/mask.ts';
import type { RehearsedRelease } from '../../../services/snapshots/steps.ts';
import { startDirectory } from '../../../services/spec.ts';
import { type Entry, invocationOf, ownNetwork, withoutNamespaces } from '../../image/enter.ts';
import { explain, type Launch, resolveCommand, throughPipe } from '../../launch.ts';

/** Returns the tool's output. Throws ClusterError with one line of its errors. */
export function runTool([file = '', ...args]: string[], { signal }: { signal: AbortSignal }): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { signal, cwd: '/', env: { PATH: process.env.PATH }, maxBuffer: 16 * 1024 ** 2 };
    execFile(file, args, options, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const why = stderr.split('\n')[0] || String(error.signal ?? error.code);
      const message = `${basename(file)} failed: ${why.replace(/^\w+: /, '').slice(0, 500)}`;
      if (!/No space left|quota exceeded/.test(stderr)) return reject(new ClusterError('unavailable', message));
      reject(new ClusterError('disk', message, { next: 'free up disk space on the host, and try again' }));
    });
  });
}

export interface Application extends Omit<Launch, 'secrets'> {
  /** A directory in a unit that may create namespaces, because it also runs an image. Default false. */
  isBesideImage?: boolean;
}

/**
 * Creates the release's data directories in `state`, and for an image empty temporary ones. Throws errno errors.
 * @param copy as in `Image`
 * @param earlier as in `createData`
 */
export function prepareApplication(
  { dir, spec, env, network }: RehearsedRelease,
  state: string,
  copy = dir,
  earlier?: EarlierData,
): Application {
  createData(state, spec, dir, [], earlier);
  const settings = imageSettingsOf(spec, dir);
  const image = settings && {
    settings,
    dir,
    copy,
    state,
    scratch: mkdtempSync(join(tmpdir(), 'image-')),
    network: ownNetwork(network),
  };
  return { spec, env, cwd: join(dir, startDirectory(spec)), image };
}

export interface Ending {
  /** Such as "exit code 1"; '' after a success. */
  failure: string;
  /** The last lines and the errors before them, masked. */
  output: string[];
}

/** A step cannot tell which variables are secrets, so it masks all that come neither from the release nor from us. */
function maskOf({ spec, env, image }: Application): (text: string) => string {
  const user = image?.settings.user.name;
  const ofRelease: Partial<Application['env']> = { USER: user, LOGNAME: user, ...image?.settings.env, ...spec.env };
  const ours =
    /^(CLAUDECLUSTER_(?!\w+_PASSWORD$)\w+|PYTHON\w+|PG(HOST|USER|DATABASE)|PATH|HOME|LANG|PORT|STATE_DIRECTORY)$/;
  const given = Object.entries(env).filter(([name, value]) => !ours.test(name) && ofRelease[name] !== value);
  // `expand` passes on values such as the database's address, which an error must still show.
  const harmless = Object.entries(env).flatMap(([name, value]) => (ours.test(name) ? [value] : []));
  return createMask(given.map(([, value]) => value).filter((value) => !harmless.includes(value)));
}

export interface CommandOptions {
  socket?: number | undefined;
  graceMs?: number;
  entry?: Entry;
  onSpawn?(pid: number): void;
}

const announceSocket = ['/bin/sh', '-c', 'export LISTEN_FDS=1 LISTEN_PID=$$; exec "$@"', 'claudecluster'];

/**
 * Starts a command at once, and resolves when its process group has ended. An abort kills it, after SIGTERM and
 * `graceMs`. It gets the descriptor `socket` as its third. Never rejects.
 */
export async function runCommand(
  command: string[],
  application: Application,
  signal: AbortSignal,
  { socket, graceMs = 0, entry = 'entrypoint', onSpawn }: CommandOptions = {},
): Promise<Ending> {
  const [tail, mask] = [createTail(1024 ** 2), maskOf(application)];
  try {
    signal.throwIfAborted();
    const usual = invocationOf(resolveCommand(command, { ...application, secrets: {} }), application, entry);
    const invocation = application.isBesideImage ? withoutNamespaces(usual) : usual;
    const argv = throughPipe(invocation.argv);
    const [file = '', ...args] = socket === undefined ? argv : [...announceSocket, ...argv];
    const child = spawn(file, args, {
      cwd: application.cwd,
      env: { ...process.env, ...invocation.env },
      detached: true,
      stdio: ['ignore', 'pipe', 'ignore', socket ?? 'ignore'],
    });
    if (child.pid === undefined) throw await new Promise((resolve) => child.once('error', resolve));
    onSpawn?.(child.pid);
    const { stop, kill } = createGroupStopper(child.pid, graceMs);
    const end = graceMs > 0 ? stop : kill;
    signal.addEventListener('abort', end);
    const closed = new Promise((resolve) => child.stdout?.on('data', tail.add).once('close', resolve));
    await new Promise((resolve) => child.once('exit', resolve));
    await within(realTimers, 500, closed);
    signal.removeEventListener('abort', end);
    kill();
    // The next command may need the port of a child.
    await within(realTimers, graceMs, closed);
    const all = mask(tail.text()).split('\n').filter(Boolean);
    const lines = tailWithErrors(all, createErrorCollector()(all));
    const failure = child.signalCode === null ? `exit code ${child.exitCode}` : `killed by ${child.signalCode}`;
    const output = lines.map((line) => line.slice(0, 400).replace(/\p{C}/gu, ' '));
    return { failure: child.exitCode === 0 ? '' : failure, output };
  } catch (thrown) {
    return { failure: mask(explain(thrown)), output: [] };
  }
}
