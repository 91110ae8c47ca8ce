/** Starts an update with the real CLI, follows its events, and checks its final record. */

import type { ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import { expect } from 'vitest';
import type { StepKind, UpdateEvent, UpdateRecord } from '../../../src/cluster/update/record.ts';
import { type Outcome, type TaskPhase, taskTransitions } from '../../../src/rollout/record.ts';
import { spawnCli } from '../../support/cli.ts';
import type { DevCluster } from '../../support/dev-cluster.ts';
import { patience } from '../../support/patience.ts';
import { nowMs, waitFor } from '../../support/wait.ts';

const within = (seconds: number): string => `${seconds * patience}s`;
/** Short timeouts that pass the timing check of preflight, and do not mistake a slow node for a bad build. */
export const quick = {
  '--health-timeout': within(12),
  '--stabilize-timeout': within(15),
  '--trial': within(40),
  '--rollback-timeout': within(60),
  '--gate-timeout': '25s',
  '--drain-timeout': '10s',
};

/** The CLI's exit code for each outcome. */
const codes: Record<Outcome, number> = { committed: 0, refused: 3, 'rolled-back': 4, reverted: 4, failed: 4 };

export interface WatchedUpdate {
  /** The hash of the target release. */
  to: string;
  /** The update's id, once it has begun. */
  id(): Promise<string>;
  /**
   * Waits until a step or phase begins on the given node, or on any node. A name that is both means the phase: when the
   * trial step begins, the incarnation is not recorded yet, so a restart would only delay the node.
   */
  reaches(what: StepKind | TaskPhase, nodeId?: string): Promise<UpdateEvent>;
  /** Waits for an event of one kind whose text contains `words`. */
  hears(kind: UpdateEvent['kind'], words: string): Promise<UpdateEvent>;
  /** Waits until another leader resumes the update. */
  nextLeader(): Promise<string>;
  /** The events received so far. */
  events(): UpdateEvent[];
  /** Waits for the end; the outcome, the record and the CLI's exit code must agree. */
  ends(outcome: Outcome | Outcome[], options?: { code?: number; withinMs?: number }): Promise<UpdateRecord>;
  /** Waits until the update is refused, and returns all output. */
  isRefused(): Promise<string>;
  /** Stops watching. The update continues. */
  stopWatching(): void;
}

/** `bundle`: the CLI of another build (its index.js) begins the update and follows it. */
export function startWatchedUpdate(
  cluster: DevCluster,
  dir: string,
  to: string,
  flags: string[],
  bundle?: string,
): WatchedUpdate {
  const given = new Set(flags);
  const short = Object.entries(quick).flatMap(([flag, value]) => (given.has(flag) ? [] : [flag, value]));
  const child = spawnCli(['update', dir, '--json', '--yes', ...short, ...flags], {
    config: cluster.config,
    ...(bundle === undefined ? {} : { bundle }),
  });
  const received: UpdateEvent[] = [];
  const lines: string[] = [];
  let stderr = '';
  child.stderr?.on('data', (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  if (child.stdout) {
    createInterface({ input: child.stdout }).on('line', (line) => {
      lines.push(line);
      const { event } = parse(line) as { event?: UpdateEvent };
      if (event !== undefined) received.push(event);
    });
  }
  const exited = exitOf(child);
  let stopped = false;
  let code: number | null | undefined;
  void exited.then((ended) => {
    code = ended;
  });
  const output = (): string => `${lines.slice(-6).join('\n')}\n${stderr}`;

  const hear = async <T extends object | string>(what: string, look: () => T | undefined): Promise<T> => {
    const timeoutMs = 120_000;
    // If the CLI has lost contact with the update, no more events arrive.
    const over = (): 'over' | undefined => (code === undefined ? undefined : 'over');
    const found = await waitFor(what, () => look() ?? over(), { timeoutMs, everyMs: 5 }).catch(() => 'over');
    if (found !== 'over') return found as T;
    const why = code === undefined ? `not within ${(timeoutMs * patience) / 1_000} s` : `the CLI ended (${code})`;
    throw new Error(`waited for ${what}: ${why}\n${formatEvents(received)}\n${output()}`);
  };

  const id = (): Promise<string> => hear('the update to begin', () => received[0]?.updateId);
  return {
    to,
    id,
    events: () => received,
    reaches: (what, nodeId) =>
      hear(`${what}${nodeId === undefined ? '' : ` of ${nodeId}`}`, () =>
        received.find(
          (event) =>
            (what in taskTransitions ? event.phase : event.step?.kind) === what &&
            (nodeId === undefined || event.nodeId === nodeId),
        ),
      ),
    hears: (kind, words) =>
      hear(`${kind}: ${words}`, () => received.find((event) => event.kind === kind && event.text.includes(words))),
    nextLeader: () =>
      hear('another leader', () => {
        const first = received[0]?.epoch ?? 0;
        return received.find((event) => event.kind === 'leader' && event.epoch > first)?.by;
      }),
    async ends(outcome, options = {}) {
      const withinMs = options.withinMs ?? 100_000;
      const updateId = await id();
      const untilMs = nowMs() + withinMs;
      await waitFor(`the CLI to end\n${output()}`, () => code !== undefined, { timeoutMs: withinMs });
      // Exit code 6 means that the CLI lost contact while the update continued. The record is authoritative.
      const record = await waitFor(
        `the update to end; heard:\n${formatEvents(received)}`,
        async () => {
          const now = await cluster.record(updateId);
          return now.outcome === null ? null : now;
        },
        { timeoutMs: Math.max(1_000, untilMs - nowMs()), everyMs: 500 },
      );
      const seen = `${formatEvents(received)}\n${JSON.stringify(record.failure)} ${record.operatorMust ?? ''}`;
      const wanted = [outcome].flat();
      expect(wanted, seen).toContain(record.outcome);
      if (code !== 6 && !stopped) expect(code, seen).toBe(options.code ?? codes[record.outcome ?? 'failed']);
      return record;
    },
    async isRefused() {
      expect(await exited, output()).toBe(3);
      return output();
    },
    stopWatching() {
      stopped = true;
      child.kill('SIGKILL');
    },
  };
}

function exitOf(child: ChildProcess): Promise<number | null> {
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
}

/** Formats the events so far for a failure message. */
function formatEvents(events: UpdateEvent[]): string {
  const first = Date.parse(events[0]?.at ?? '');
  return events
    .map((event) => `${((Date.parse(event.at) - first) / 1000).toFixed(2)} e${event.epoch} ${event.text}`)
    .join('\n');
}

function parse(line: string): unknown {
  try {
    return JSON.parse(line) ?? {};
  } catch {
    return {};
  }
}
