/** A host: its disk, its boots, and the supervisor that runs guard and daemon on it. */

import type { GuardResult } from '../../src/guard/trial/guard.ts';
import { readLastRollback } from '../../src/guard/trial/trial-view.ts';
import type { NodeRole } from '../../src/ports/membership.ts';
import { createSimDisk } from './disk.ts';
import * as fs from './fs-shim.ts';
import { clockOf } from './ports.ts';
import { mentionsSubstitute } from './product-messages.ts';
import { damaged, install, linkedBy } from './release-trees.ts';
import { endProc, newProc } from './scheduler.ts';
import type { Daemon, Host, Side, World } from './types.ts';

/** As src/supervisor/node/supervise.ts has it, ms. */
const pollMs = 1_000;
const backoffMinMs = 100;
const backoffMaxMs = 5_000;

export function createHost(id: string, role: NodeRole): Host {
  return {
    id,
    role,
    address: `${id}:7000`,
    base: `/${id}`,
    disk: createSimDisk(),
    up: false,
    gone: false,
    bootId: '',
    bootedAtMs: 0,
    wallOffsetMs: 0,
    supervisor: newProc(`${id}/none`, id, 1),
    code: '',
    ran: new Set(),
    furnished: [],
    ranLast: '',
    daemon: null,
    procs: new Map(),
    order: null,
    wakeSupervisor: () => undefined,
    backoffMs: backoffMinMs,
    otherSeen: 0,
    crashIn: null,
    rotten: new Map(),
    lookDue: false,
    onLooked: () => undefined,
    probationRollback: null,
    fellTo: null,
    switchRefused: false,
  };
}

/** Installs the committed release and its predecessor. With `behind`, the host still runs the predecessor. */
export function provision(
  world: World,
  host: Host,
  { hash, older, behind }: { hash: string; older: string; behind: boolean },
): void {
  for (const dir of ['data', 'run', 'log', 'releases']) fs.mkdirSync(`${host.base}/${dir}`);
  install(host, older);
  install(host, hash);
  const began = behind ? older : hash;
  const furnished = behind ? [older] : [older, hash];
  for (const one of furnished) world.sideOf(one).noteCommitted(host.base, one, '');
  Object.assign(host, { furnished, ranLast: began, code: began });
  fs.symlinkSync(`releases/${began}`, `${host.base}/dist`);
  host.disk.syncAll();
}

export function bootHost(world: World, host: Host): void {
  if (host.gone) return;
  host.up = true;
  host.bootId = world.random.hex(8);
  host.bootedAtMs = world.sched.now();
  host.procs.clear();
  world.trace.line(`${host.id}: boots`);
  world.checkers.booted(host);
  startSupervisor(world, host, world.timing.int(5, 50));
}

/** Init restarts a supervisor that exits. The new supervisor first stops any running daemon. */
function startSupervisor(world: World, host: Host, inMs: number): void {
  const supervisor = world.newProc(host, `${host.id}/supervisor`);
  host.supervisor = supervisor;
  // During a trial the supervisor starts from `dist.bak`.
  host.code = linkedBy(host, 'dist.bak') ?? linkedBy(host, 'dist') ?? host.code;
  host.order = null;
  host.wakeSupervisor = () => {
    if (host.daemon !== null && host.order !== null) stop(world, host, host.daemon, false);
  };
  supervisor.onEnd = () => {
    if (host.up) startSupervisor(world, host, 300);
  };
  world.sched.after(supervisor, inMs, () => {
    if (host.daemon !== null) {
      world.checkers.faultHit(host.id);
      endProc(host.daemon.proc);
    }
    host.daemon = null;
    run(world, host);
  });
}

/** Power cut: every process ends, and what was not synced may be gone. The checkers excuse nothing after a planned one. */
export function powerCut(world: World, host: Host, { isPlanned = false } = {}): void {
  if (!host.up) return;
  world.trace.line(`${host.id}: power cut`);
  host.up = false;
  if (!isPlanned) world.checkers.faultHit(host.id);
  endProc(host.supervisor);
  for (const proc of [...host.procs.values()]) endProc(proc);
  host.daemon = null;
  host.disk.powerCut(world.random);
}

// ---------------------------------------------------------------------------------------------- supervisor

/** Returns the version of the guard: that of the trusted release, or else the supervisor's own. */
function guardSide(world: World, host: Host): Side {
  const own = world.sideOf(host.code);
  if (!globalThis.simMixed) return own;
  const hash = own.guardOf(host);
  return hash === null ? own : world.sideOf(hash);
}

function guard(world: World, host: Host, reason: 'start' | 'tick'): GuardResult | null {
  const proc = world.newProc(host, `${host.id}/guard`);
  const clock = clockOf(world, host, proc);
  const before = linkedBy(host, 'dist');
  const result = world.sched.as(proc, () => {
    try {
      const { runGuard } = guardSide(world, host);
      return runGuard({ base: host.base, reason, bootId: host.bootId, nowMs: clock.nowMs(), wallIso: clock.wallIso() });
    } catch {
      return null;
    }
  });
  const died = proc.dead;
  proc.dead = true;
  const after = linkedBy(host, 'dist');
  // A guard that died returns no result, but its disk changes remain.
  if (died && before !== null && after !== before && damaged(host, before) !== null) host.fellTo = after;
  if (died || result === null) return null;
  if (result.notes.some(mentionsSubstitute)) host.fellTo = result.release;
  if (result.action !== 'start' && result.action !== 'nothing') {
    world.trace.line(`${host.id}: guard ${result.action}: ${result.notes.join('; ')}`);
  }
  const back = result.rolledBack;
  if (back?.cause === 'probation' || back?.cause === 'damaged') {
    host.probationRollback = { release: back.release };
  }
  noteSubstitute(host, result);
  return result;
}

/**
 * Records the substitute for a damaged known-good release. If a node command ran the guard, only the rollback evidence
 * names it.
 */
function noteSubstitute(host: Host, result: GuardResult): void {
  const last = readLastRollback(host.base);
  if (result.notes.some(mentionsSubstitute)) host.fellTo = result.release;
  else if (last !== null && mentionsSubstitute(last.why) && last.knownGood === result.release)
    host.fellTo = result.release;
}

/** Runs the guard, then the daemon. Repeats when the daemon exits. */
function run(world: World, host: Host): void {
  const { supervisor } = host;
  if (host.daemon !== null) return;
  host.order = null;
  const result = guard(world, host, 'start');
  if (supervisor.dead) return;
  host.switchRefused = result?.action === 'disk-refused';
  if (result === null || result.release === null) {
    world.trace.line(`${host.id}: nothing can be run`);
    pause(world, host);
    return;
  }
  const build = world.builds.get(result.release);
  if (build === undefined) throw new Error(`${host.id} cannot run the unknown release ${result.release}`);
  const damageReason = result.damaged?.why ?? null;
  const daemon = world.sideOf(build.hash).startDaemon(world, host, { build, told: damageReason }, (ended) => {
    if (host.daemon === ended) host.daemon = null;
    if (supervisor.dead) return;
    world.sched.after(supervisor, world.timing.int(1, 10), () => daemonEnded(world, host, ended));
  });
  watch(world, host, daemon, 0);
}

function daemonEnded(world: World, host: Host, ended: Daemon): void {
  world.trace.line(`${host.id}: daemon ${ended.incarnation.slice(0, 6)} ended`);
  noteExit(host, ended);
  if (host.order !== null) {
    host.backoffMs = backoffMinMs;
    run(world, host);
    return;
  }
  if (world.sched.now() - ended.startedAtMs >= 10_000) host.backoffMs = backoffMinMs;
  pause(world, host);
}

function noteExit(host: Host, ended: Daemon): void {
  const exit = { release: ended.release, exitCode: ended.stopping ? 0 : 1, signal: null, at: '' };
  try {
    const fd = fs.openSync(`${host.base}/run/last-exit.json`, 'w');
    globalThis.simWriteText(fd, JSON.stringify(exit));
    fs.closeSync(fd);
  } catch {
    // Evidence only.
  }
}

function pause(world: World, host: Host): void {
  const { supervisor } = host;
  const dueInMs = world.sideOf(host.code).checkDueInMs(host.base, clockOf(world, host, supervisor), host.bootId) ?? 0;
  // Never sleep past a deadline, as in src/supervisor/node/run.ts.
  const waitMs = dueInMs > 0 ? Math.min(host.backoffMs, Math.ceil(dueInMs)) : host.backoffMs;
  world.sched.after(supervisor, waitMs, () => run(world, host));
  host.backoffMs = Math.min(host.backoffMs * 2, backoffMaxMs);
}

/** Polls for orders and checks the trial's deadlines when they are due, as src/supervisor/node/supervise.ts does. */
function watch(world: World, host: Host, daemon: Daemon, notBeforeMs: number): void {
  const { supervisor } = host;
  const { sched } = world;
  if (daemon.proc.dead || host.daemon !== daemon) return;
  const clock = clockOf(world, host, supervisor);
  if (host.order !== null) {
    stop(world, host, daemon, false);
    return;
  }
  let next = notBeforeMs;
  if (nothingToWatch(host, daemon)) {
    host.otherSeen = 0;
    host.code = daemon.release;
    return void sched.after(supervisor, pollMs, () => watch(world, host, daemon, notBeforeMs));
  }
  const { checkDueInMs, runsOther } = world.sideOf(host.code);
  const dueInMs = checkDueInMs(host.base, clock, host.bootId);
  if (dueInMs !== null && dueInMs <= 0 && sched.now() >= notBeforeMs) {
    const result = guard(world, host, 'tick');
    if (supervisor.dead) return;
    const back = result !== null && (result.action === 'rolled-back' || result.action === 'disk-refused');
    if (back && result.release !== null && result.release !== daemon.release) {
      stop(world, host, daemon, true);
      return;
    }
    next = sched.now() + 2 * pollMs;
  }
  host.otherSeen = runsOther(host.base, daemon.release) ? host.otherSeen + 1 : 0;
  if (host.otherSeen >= 2) {
    stop(world, host, daemon, false);
    return;
  }
  const waitMs = dueInMs === null || dueInMs <= 0 ? pollMs : Math.min(pollMs, Math.ceil(dueInMs) + 1);
  sched.after(supervisor, waitMs, () => watch(world, host, daemon, next));
}

/** The real checks matter only with a trial, its leftover files, or a change of `dist`. */
function nothingToWatch(host: Host, daemon: Daemon): boolean {
  const { entries } = host.disk.root;
  const dist = entries.get('dist');
  const same = dist?.kind === 'link' && dist.target === `releases/${daemon.release}`;
  return same && !entries.has('trial.json') && !entries.has('trial.ending.json') && !entries.has('dist.bak');
}

/** Sends SIGTERM, then SIGKILL if the daemon does not exit. */
function stop(world: World, host: Host, daemon: Daemon, hard: boolean): void {
  host.order = 'restart';
  host.otherSeen = 0;
  world.trace.line(`${host.id}: supervisor stops ${daemon.incarnation.slice(0, 6)}`);
  daemon.side.stopGracefully(world, daemon);
  world.sched.after(host.supervisor, hard ? 2_000 : 12_000, () => endProc(daemon.proc));
}
