/**
 * `service-job.js NAME` runs the job in its credential, as the service's user. It masks the output, passes it to the
 * journal, and keeps the last lines in a file. Its exit code is the job's, as a shell reports it.
 * `service-job.js NAME run` keeps no file. If its credential has no arguments, the daemon brings a one-off command.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { quietly, writeJsonAtomic } from '../../base/files.ts';
import { realTimers, within } from '../../base/within.ts';
import { withPasswords } from '../../services/database-access.ts';
import { createErrorCollector } from '../../services/error-signs.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { readCredential, readDatabaseCredentials } from '../../systemd/credentials.ts';
import type { JobOutput } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { type Entry, invocationOf } from '../image/enter.ts';
import { keepWritten, lendWritten } from '../keep-written.ts';
import { keepDepsInUnit } from '../keep-written-in-unit.ts';
import { explain, type Launch, prepareLaunch, requireOverlay, resolveCommand, throughPipe } from '../launch.ts';
import { acceptDaemon, detachedEnd, serveOneOff, shellCodeOf } from '../one-off/serve.ts';
import { monitorJob } from '../postgres/job-monitor.ts';
import { readLines } from '../read-lines.ts';

const linesKept = 50;
const lineLengthKept = 500;
const saveEveryMs = 1_000;
/** A process that the job left behind may keep its output open. */
const lastOutputMs = 2_000;

const [name = '', mode] = process.argv.slice(2);
const credentials = process.env.CREDENTIALS_DIRECTORY ?? '/nonexistent';
const { job, secrets = {} } = readCredential(credentials);
const mask = createMask(Object.values(withPasswords(secrets, readDatabaseCredentials(credentials))));
const output: JobOutput = { lines: [], lineCount: 0 };
const collectErrors = createErrorCollector();
let isSaved = true;
let interrupted = false;

function print(raw: string[]): void {
  const lines = raw.map((line) => mask(line));
  output.lines = [...output.lines, ...lines].slice(-linesKept).map((line) => line.slice(0, lineLengthKept));
  if (mode !== 'run') output.evidence = collectErrors(lines).map((line) => line.slice(0, lineLengthKept));
  output.lineCount += lines.length;
  isSaved = false;
  process.stdout.write(lines.map((line) => `${line}\n`).join(''));
}

function save(): void {
  if (mode === 'run' || isSaved) return;
  isSaved = true;
  quietly(() => writeJsonAtomic(servicePaths(hostPaths(), name).jobOutput, { id: job?.id, ...output }));
}

async function run(): Promise<number> {
  if (job === undefined) throw new Error('only a deployment starts a job');
  // They describe the daemon's socket, which the command does not get.
  for (const key of Object.keys(process.env)) if (key.startsWith('LISTEN_')) delete process.env[key];
  const launch = prepareLaunch(hostPaths(), name);
  const written = keepDepsInUnit(servicePaths(hostPaths(), name), launch, (line) => print([line]));
  if (job.argv.length > 0) requireOverlay(launch);
  if (mode !== 'run') {
    const argv = resolveCommand(job.argv, launch);
    const { image } = launch;
    const { lent, takeBack } = await lendWritten(written, { isImage: image !== undefined });
    return runMonitored(argv, { ...launch, image: image && { ...image, lent } }).finally(takeBack);
  }
  await keepWritten(written);
  if (job.argv.length > 0) return runLogged(resolveCommand(job.argv, launch), launch);
  const socket = await acceptDaemon(createServer().listen({ fd: 3 }));
  if (socket === null) throw new Error('the daemon did not send the one-off command');
  const importProgram = [process.execPath, join(hostPaths().package, 'database-import.js')];
  const result = await serveOneOff(socket, { ...launch, importProgram, version: launch.spec.version });
  if (typeof result === 'number') return result;
  const code = await runLogged(result.argv, launch, result.entry);
  print([detachedEnd(job.id, code)]);
  return code;
}

async function runMonitored(argv: string[], launch: Launch): Promise<number> {
  const monitor = monitorJob(launch, (found) => {
    output.database = found;
    isSaved = false;
    save();
  });
  const code = await runLogged(argv, launch);
  await monitor?.finish({ hasFailed: code !== 0 || interrupted });
  return code;
}

async function runLogged(argv: string[], launch: Launch, entry: Entry = 'entrypoint'): Promise<number> {
  if (interrupted) return 1;
  const invocation = invocationOf(argv, launch, entry);
  const [shell = '', ...args] = throughPipe(invocation.argv);
  const child = spawn(shell, args, {
    cwd: launch.cwd,
    env: invocation.env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const read = readLines(child.stdout, print);
  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals];
  await within(realTimers, lastOutputMs, read);
  return shellCodeOf(code, signal);
}

function finish(code: number): void {
  save();
  // A job that exits with 0 after SIGTERM may not have done its work.
  if (interrupted) process.kill(process.pid, 'SIGKILL');
  process.stdout.write('', () => process.exit(code));
}

// systemd signals the job too. Neither that nor a failure of the journal ends this process before the job.
process.on('SIGTERM', () => {
  interrupted = true;
});
process.stdout.on('error', () => {});
setInterval(save, saveEveryMs);
run().then(finish, (thrown: Error) => {
  print([explain(thrown)]);
  finish(127);
});
