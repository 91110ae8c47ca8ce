/**
 * Random scenarios. Under any faults, at most one voter is out of service for the update (P1). Once the faults stop,
 * the update ends with a correct record. A failure prints its commands, which you can paste into a scenario file.
 */

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { NodeTask, UpdateRecord } from '../../src/cluster/update/record.ts';
import { isEnded } from '../../src/rollout/record.ts';
import { propertyRuns, propertyTimeoutMs } from './arbitraries.ts';
import { openScenario, runLine, type ScenarioState } from './runner.ts';
import type { WorldNode } from './world.ts';

/** Limit of polls for the update to end once all nodes are healthy. Each wait takes a second. */
const maxPolls = 1_000;

const voters = ['n1', 'n2', 'n3', 'n4', 'n5'];
const nodes = [...voters, 'w1', 'w2'];

const often = (line: string): fc.Arbitrary<string[]> => fc.constant([line]);
const happening: fc.Arbitrary<string[]> = fc.oneof(
  { arbitrary: often('step'), weight: 12 },
  { arbitrary: fc.constantFrom('1s', '3s', '15s', '61s').map((time) => [`wait ${time}`]), weight: 5 },
  { arbitrary: fc.constantFrom(...nodes).map((id) => [`node ${id} restarts`]), weight: 4 },
  {
    arbitrary: fc
      .tuple(
        fc.constantFrom(
          'step lost',
          'step unrecorded',
          'step retry="no answer"',
          'step refused="no"',
          'step done-but-refused="no"',
        ),
        fc.constantFrom(...voters),
      )
      .map(([line, id]) => (/lost|unrecorded/.test(line) ? [line, `leader ${id}`] : [line])),
    weight: 3,
  },
  {
    arbitrary: fc
      .tuple(
        fc.constantFrom(...nodes),
        fc.constantFrom(
          'rolls-back',
          'rolls-back forgotten',
          'is unreachable',
          'is answering',
          'is unhealthy why="no disk"',
          'is healthy',
          'is mute',
          'is beating',
          'has lag=4000',
          'has lag=0',
          'has tasks=1',
          'has tasks=0',
          'has raft=down',
          'has raft=up',
        ),
      )
      .map(([id, what]) => [`node ${id} ${what}`]),
    weight: 4,
  },
  { arbitrary: fc.constantFrom(...voters).map((id) => [`leader ${id}`]), weight: 1 },
  { arbitrary: fc.constantFrom(...voters).map((id) => [`raft leader=${id}`]), weight: 1 },
  { arbitrary: fc.constantFrom('pause', 'resume', 'abort', 'revert').map((wish) => [`request ${wish}`]), weight: 1 },
);

/** A starting point in the middle of an update, so that faults also occur after the first activation. */
const reached = fc
  .tuple(fc.constantFrom('n2', 'n3', 'w1', 'n1'), fc.constantFrom('draining', 'activating', 'trial', 'committed'))
  .map(([id, phase]) => `advance until=${id}:${phase}`);

const beginning = fc
  .tuple(
    fc.constantFrom(3, 5),
    fc.boolean(),
    fc.constantFrom('abort', 'revert'),
    fc.constantFrom('', ' canary=yes', ' canary=yes canary-for=30s', ' rehearse=yes'),
    reached,
  )
  .map(([size, workers, onFailure, more, middle]) => [
    `cluster voters=${voters.slice(0, size).join(',')}${workers ? ' workers=w1,w2' : ''} leader=n1 raft=n2`,
    `update to=B gate=20s drain=10s workers-at-once=2 on-failure=${onFailure}${more}`,
    middle,
  ]);

function runAndLog(scenario: ScenarioState, lines: string[], line: string): string[] {
  lines.push(line);
  const printed = runLine(scenario, line);
  // The guards keep their deadlines whatever the leader does (P3).
  for (const { nodeId, trial } of line.startsWith('wait') ? scenario.world.nodes : []) {
    if (trial?.commitInMs === 0)
      runAndLog(scenario, lines, `node ${nodeId} rolls-back cause=commit-deadline why="not committed in time"`);
  }
  return printed;
}

const inOurHands = (node: WorldNode): boolean =>
  node.role === 'voter' && (node.trial !== null || node.installed !== node.runs);

function recordOf(scenario: ScenarioState): UpdateRecord {
  if (scenario.record === null) throw new Error('there is no update');
  return scenario.record;
}

const hasNode = (scenario: ScenarioState, line: string): boolean => {
  const id = /\b([nw]\d)\b/.exec(line)?.[1];
  return id === undefined || line.startsWith('cluster') || scenario.world.nodes.some((node) => node.nodeId === id);
};

/** Detects a probation rollback. If the update ends before the leader sees it, reconcilers/stragglers.ts handles it. */
function probationRollbackOf(scenario: ScenarioState, line: string): string | null {
  const [, nodeId = ''] = /^node (\S+) rolls-back/.exec(line) ?? [];
  return scenario.record !== null && lastTask(scenario.record, nodeId)?.phase === 'committed' ? nodeId : null;
}

function recover(scenario: ScenarioState, lines: string[]): void {
  runAndLog(scenario, lines, 'request resume');
  for (const { nodeId } of scenario.world.nodes) {
    runAndLog(scenario, lines, `node ${nodeId} is answering healthy beating`);
    runAndLog(scenario, lines, `node ${nodeId} has lag=0 tasks=0`);
    if (nodeId.startsWith('n')) runAndLog(scenario, lines, `node ${nodeId} has raft=up`);
    else runAndLog(scenario, lines, `node ${nodeId} has lag=unknown`);
  }
}

/** Runs the update to its end with healthy nodes. */
function runToEnd(scenario: ScenarioState, lines: string[]): void {
  for (let pollCount = 0; pollCount < maxPolls && !isEnded(recordOf(scenario)); pollCount += 1) {
    const printed = runAndLog(scenario, lines, 'step');
    if (!printed[0]?.startsWith('await')) continue;
    for (const node of scenario.world.nodes)
      if (node.installed !== node.runs) runAndLog(scenario, lines, `node ${node.nodeId} restarts`);
    runAndLog(scenario, lines, 'wait 1s');
  }
}

function lastTask(record: UpdateRecord, nodeId: string): NodeTask | undefined {
  return record.tasks.findLast((task) => task.nodeId === nodeId);
}

/** The node's final release according to the record, or null if an operator must check. */
function expectedRelease(record: UpdateRecord, nodeId: string): string | null {
  const task = lastTask(record, nodeId);
  if (task === undefined || record.operatorMust !== null) return null;
  if (task.phase === 'committed' || task.phase === 'skipped') return task.to;
  return task.direction === 'back' ? 'B' : 'A';
}

describe('random scenarios', { timeout: propertyTimeoutMs }, () => {
  it('never take two voters out of service, end once the faults stop, and leave a correct record', async () => {
    await fc.assert(
      fc.property(beginning, fc.array(happening, { maxLength: 60 }), (begin, happenings) => {
        const scenario = openScenario();
        const lines: string[] = [];
        const probationRollbacks: (string | null)[] = [];
        const check = (): void => {
          const held = scenario.world.nodes.filter(inOurHands).map((node) => node.nodeId);
          expect(held.length, `two voters out of service:\n${lines.join('\n')}`).toBeLessThanOrEqual(1);
        };
        for (const line of begin) if (hasNode(scenario, line)) runAndLog(scenario, lines, line);
        for (const line of happenings.flat().filter((one) => hasNode(scenario, one))) {
          if (isEnded(recordOf(scenario))) break;
          probationRollbacks.push(probationRollbackOf(scenario, line));
          runAndLog(scenario, lines, line);
          check();
        }
        recover(scenario, lines);
        runToEnd(scenario, lines);
        check();
        const record = recordOf(scenario);
        expect(isEnded(record), `the update does not end:\n${lines.join('\n')}`).toBe(true);
        expect(record.reservation).toBeNull();
        for (let minute = 0; minute < 4; minute += 1) runAndLog(scenario, lines, 'wait 60s');
        for (const node of scenario.world.nodes) {
          expect(node.trial, `${node.nodeId} is on trial for ever:\n${lines.join('\n')}`).toBeNull();
          const expected = expectedRelease(record, node.nodeId);
          if (expected !== null && !probationRollbacks.includes(node.nodeId))
            expect(node.installed, `${node.nodeId}:\n${lines.join('\n')}`).toBe(expected);
        }
      }),
      propertyRuns,
    );
  });
});
