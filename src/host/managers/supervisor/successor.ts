/** The process of a supervisor that takes over from this one, as this one sees it. */
import { type ChildProcess, spawn } from 'node:child_process';
import { identify, type ProcessIdentity } from '../../../base/boot.ts';
import { quietly } from '../../../base/files.ts';
import { type DaemonNote, type FromSuccessor, parseFromSuccessor, type ToSuccessor } from './handover.ts';

/** The supervisor process that takes over from this one. */
export interface Successor {
  /** The buildHash of its release. */
  release: string;
  pid: number;
  identity: ProcessIdentity | null;
  /** It waits for `go`. */
  ready(): boolean;
  /** The number of heartbeats so far. The first one confirms the takeover. */
  beats(): number;
  /** The maximum time until its next heartbeat, in ms. */
  withinMs(): number;
  /** The daemon and the start count that it last reported. */
  daemon(): DaemonNote | null;
  starts(): number;
  wantsBack(): boolean;
  /** True once it has stopped on request. */
  stopped(): boolean;
  /** Describes how it exited; '' while it runs. */
  ended(): string;
  send(message: ToSuccessor): void;
  /** Asks it to stop the daemon and exit. */
  stop(): void;
  /** Kills it and waits for its exit. The daemon keeps running. */
  kill(): Promise<void>;
}

export interface SuccessorStart {
  release: string;
  /** The Node.js arguments: the release's index.js and its arguments. */
  args: string[];
  cwd: string;
  /** The initial daemon and start count. */
  daemon: DaemonNote | null;
  starts: number;
  /** Called for each message, and when it exits. */
  onNews(): void;
}

/** Starts a successor. It shares our output and process group, so a signal to the group reaches both. */
export function startSuccessor(start: SuccessorStart): Successor {
  const child = spawn(process.execPath, start.args, { cwd: start.cwd, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  let ready = false;
  let beats = 0;
  let withinMs = 0;
  let { daemon, starts } = start;
  let wantsBack = false;
  let stopped = false;
  let ended = '';
  const gone = endOf(child).then((how) => {
    ended = how;
    start.onNews();
  });
  const hear = (word: FromSuccessor): void => {
    if (word.t === 'ready') ready = true;
    if (word.t === 'stopped') stopped = true;
    if (word.t === 'back') wantsBack = true;
    if (word.t === 'beat') {
      beats += 1;
      withinMs = word.withinMs;
    }
    if (word.t === 'beat' || word.t === 'back') {
      daemon = word.daemon;
      starts = word.starts;
    }
    start.onNews();
  };
  child.on('message', (message) => {
    const word = parseFromSuccessor(message);
    if (word !== null) hear(word);
  });
  const pid = child.pid ?? 0;
  return {
    release: start.release,
    pid,
    identity: identify(pid),
    ready: () => ready,
    beats: () => beats,
    withinMs: () => withinMs,
    daemon: () => daemon,
    starts: () => starts,
    wantsBack: () => wantsBack,
    stopped: () => stopped,
    ended: () => ended,
    send: (message) => {
      if (child.connected) child.send(message, () => {});
    },
    stop: () => void child.kill('SIGTERM'),
    async kill() {
      child.kill('SIGKILL');
      await gone;
    },
  };
}

function endOf(child: ChildProcess): Promise<string> {
  return new Promise((done) => {
    child.once('error', (error) => {
      // A failed send also emits 'error'. Only a failed spawn means that there is no process.
      if (child.pid === undefined) done(error.message);
      else quietly(() => child.disconnect());
    });
    child.once('exit', (code, signal) => done(signal ?? `exit code ${code}`));
  });
}
