/**
 * Runs each step of a task in a unit of its own. systemd connects the unit's three streams to root's sockets, so the
 * keys and the step's output reach no file, no property and no journal.
 */

import { execFile } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { lstatSync, mkdirSync, rmSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { ClusterError } from '../../errors.ts';
import { hasOverlay } from '../../release/image-settings.ts';
import { followStep } from '../../services/snapshots/follow-step.ts';
import {
  hasSocket,
  type RunStep,
  type StepInput,
  type StepName,
  type StepWatch,
} from '../../services/snapshots/steps.ts';
import { streamSocket } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { formatSocket, type UnitHost, unitFile, writeUnit } from '../service/derived-unit.ts';
import { orderFreshOverlays } from '../service/overlays.ts';
import { prepareSandbox, type Sandbox } from './sandboxes.ts';
import { roundsId, taskDirectory, taskUnit } from './task-unit.ts';

const streams = ['Input', 'Output', 'Error'];

export function createStepRunner(host: UnitHost, id: string): RunStep {
  const { paths, systemctl } = host;
  let count = 0;
  return async (given, watch, ready) => {
    watch.signal.throwIfAborted();
    const input = given as StepInput;
    count += 1;
    const stem = `claudecluster-step-${id}-${count}@${paths.name}`;
    const [unit, socket] = [`${stem}.service`, `${stem}.socket`];
    const units = hasSocket(input.step) ? [socket, unit] : [unit];
    const dir = join(taskDirectory(paths, id), String(count));
    mkdirSync(join(dir, 'root'), { recursive: true });
    const sandbox = await prepareSandbox(host, input, join(dir, 'root'));
    const text = [...sandbox.unit, formatProgram(input.step, taskUnit(paths, id), dir)];
    if (id === roundsId) text.push(forRounds);
    if (hasSocket(input.step)) {
      writeUnit(host, socket, formatSocket('stream of a step', streamSocket(paths, id), { untilUnneeded: true }));
      text.push(formatSocketUser(socket));
    }
    const writable = findWritableImages(input);
    if (writable.length > 0) {
      const overlays = orderFreshOverlays(host, id, writable);
      writeUnit(host, overlays.name, overlays.text);
      units.push(overlays.name);
      text.push(overlays.settings);
    }
    writeUnit(host, unit, text.join('\n'));
    const servers = streams.map((_, fd) => createServer({ allowHalfOpen: fd === 0 }).listen(join(dir, String(fd))));
    const connections = servers.map(firstConnection);
    try {
      await Promise.all(servers.map((server) => once(server, 'listening')));
      // The unit's user exists only now. Its program waits for its input.
      await handOver(sandbox, await start(host, unit), watch.signal);
      await ready;
      return await follow(host, unit, await Promise.all(connections), { ...input, dirs: sandbox.dirs as never }, watch);
    } finally {
      for (const server of servers) server.close();
      await systemctl(['stop', ...units]);
      for (const one of units) rmSync(unitFile(paths, one), { force: true });
      for (const connection of connections) void connection.then((socket) => socket.destroy());
      rmSync(dir, { recursive: true, force: true });
    }
  };
}

/** A rehearsal uses the host's releases. Every other step has a copy, into which an image may write. */
function findWritableImages(input: StepInput): string[] {
  if (input.step !== 'rehearse') return [];
  const { running, next } = (input as StepInput<'rehearse'>).order;
  return [...new Set([running.dir, next.dir])].filter(hasOverlay).map((dir) => basename(dir));
}

/** Only a collection frees the buffers of a stream, so frequent ones save such a step 55 MB. */
const semiSpaceMbOf = (step: StepName): number => (hasSocket(step) ? 1 : 4);

/** It follows an operator's drop-ins, because each other command of the unit would get the streams too. */
const formatProgram = (step: StepName, task: string, dir: string): string => `[Unit]
Description=%i: ${step} (claudecluster snapshot)
BindsTo=${task}
[Service]
Type=exec
${['Condition', 'StartPre', 'Start', 'StartPost', 'Stop', 'StopPost'].map((name) => `Exec${name}=`).join('\n')}
ExecStart=/usr/lib/claudecluster/node --v8-pool-size=1 --max-semi-space-size=${semiSpaceMbOf(step)} /usr/lib/claudecluster/snapshot-step.js
${streams.map((name, fd) => `Standard${name}=file:${dir}/${fd}`).join('\n')}
Environment=TMPDIR=/var/tmp
SuccessExitStatus=
SuccessExitStatus=1 SIGTERM
KillMode=mixed
TimeoutStopSec=${['start', 'rehearse', 'command', 'send', 'receive'].includes(step) ? 2 : 8}s
`;

/** Steps that come every minute must fill neither the journal nor the list of failed units. */
const forRounds = `[Unit]
CollectMode=inactive-or-failed
[Service]
LogLevelMax=notice
`;

/** A further connection must not start the step again. */
const formatSocketUser = (socket: string): string => `[Unit]
Requires=${socket}
After=${socket}
StartLimitIntervalSec=infinity
StartLimitBurst=1
`;

const firstConnection = (server: Server): Promise<Socket> =>
  new Promise((resolve) => server.once('connection', (socket) => resolve(socket.on('error', () => {}))));

interface Owner {
  uid: number;
  gid: number;
}

async function start({ systemctl }: UnitHost, unit: string): Promise<Owner> {
  await systemctl(['start', unit]).catch(() => '');
  const { UID, GID, ActiveState } = await showUnit(systemctl, unit, ['UID', 'GID', 'ActiveState']);
  if (ActiveState === 'active' && Number(UID) > 0) return { uid: Number(UID), gid: Number(GID) };
  const next = `on that host, see journalctl -u ${unit}`;
  throw new ClusterError('service-manager', 'the sandbox of the snapshot did not start', { next });
}

/** The script follows no link, even in a tree that changes meanwhile. */
async function handOver({ owned, kept = [] }: Sandbox, { uid, gid }: Owner, signal: AbortSignal): Promise<void> {
  const dirs = [...owned, ...kept.filter((dir) => lstatSync(dir).uid !== uid)];
  if (dirs.length === 0) return;
  const owner = `+${uid}:+${gid}`;
  const options = { env: { PATH: '/usr/bin:/bin' }, signal };
  await promisify(execFile)('/usr/lib/claudecluster/hand-over', [owner, ...dirs], options).catch(
    ({ stderr, message }) => {
      signal.throwIfAborted();
      // The restic of another task deletes its locks and cached files.
      const seen = String(stderr || message)
        .split('\n')
        .find((line) => line !== '' && !/No such file or directory( \(os error 2\))?$/.test(line));
      const next = 'check that the disk is writable, and that root can change the owners of its files';
      if (seen)
        throw new ClusterError('disk', 'cannot give a directory to the sandbox of the snapshot', { seen, next });
    },
  );
}

function follow(host: UnitHost, unit: string, sockets: Socket[], input: StepInput, watch: StepWatch): Promise<unknown> {
  const [stdin, stdout, stderr] = sockets as [Socket, Socket, Socket];
  // The caller stops the unit. The program prints its result last, so its exit code adds nothing.
  const program = Object.assign(new EventEmitter(), { stdin, stdout, stderr, kill: () => true });
  const closed = (socket: Socket): unknown => socket.closed || new Promise((done) => socket.once('close', done));
  void Promise.all([stdout, stderr].map(closed)).then(() => program.emit('close', 0, `see journalctl -u ${unit}`));
  return followStep(program, input, watch).catch(async (thrown: unknown) => {
    if ((await showUnit(host.systemctl, unit, ['Result'])).Result !== 'oom-kill') throw thrown;
    const next = 'add memory or swap to the host, and try again';
    throw new ClusterError('unavailable', `the step "${input.step}" ran out of memory`, { next });
  });
}
