/**
 * Runs a scenario: a small language for a cluster, what happens to its nodes, and what the planner decides.
 *
 *   cluster voters=n1,n2,n3 workers=w1 leader=n1 raft=n1 heartbeat=1s release=A
 *   update to=B [health=60s stabilize=45s trial=120s gate=60s drain=30s rollback=180s on-failure=revert accept-downtime=yes …]
 *   preflight to=B [the same; epoch=0 running="…" quarantine="…" voter-hold=n2 invalid="…" size=… protocol=9-10]
 *   step               plan one step, do it, record it
 *   step lost          the intent is recorded, then the leader dies: nothing was done
 *   step unrecorded    the step is done, then the leader dies: the record does not know
 *   step retry="…"     the node does not respond
 *   step refused="…" kind=…   the node refuses; done-but-refused="…": it reports an error after doing the step
 *    step fails=n3 kind=fetch seen="…"   one node cannot be staged
 *   run                run steps until the update waits or ends
 *   advance [until=n3:trial]  the same, but nodes restart and send heartbeats as healthy nodes do
 *   node n2 restarts | rolls-back | is … (see node.ts)
 *   raft leader=n3 | none | external (etcd runs on other hosts)      leader n3 (takes over)
 *   wait 3s            request pause|resume|abort|revert             record     world
 */

import { recordIntent, recordOutcome } from '../../src/cluster/update/change.ts';
import { defaultOptions, type UpdateOptions } from '../../src/cluster/update/options.ts';
import { plan } from '../../src/cluster/update/plan-update.ts';
import { newRecord, preflight } from '../../src/cluster/update/preflight.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { describeUpdateStep, type UpdateStep } from '../../src/cluster/update/record.ts';
import type { PreflightInput } from '../../src/cluster/update/request.ts';
import { noteUpdateStep } from '../../src/cluster/update/waits.ts';
import { describeVoterHold, type VoterHold, voterHoldRemedy } from '../../src/cluster/voter-hold.ts';
import { type Failure, type FailureKind, isEnded, type StepOutcome } from '../../src/rollout/record.ts';
import type { Change } from '../../src/rollout/strategy.ts';
import { noteAwait } from '../../src/rollout/timers.ts';
import { formatChange, formatFailure, formatPlan, formatRecord, formatStep, formatWorld } from './format.ts';
import { type Block, type Command, parseCommand, parseTime } from './language.ts';
import { changeNode, restartNode } from './node.ts';
import {
  act,
  createNode,
  nodeIn,
  observe,
  passTime,
  setExternalEtcd,
  stage,
  takeOver,
  versionOf,
  type World,
} from './world.ts';

/** More steps than this without a wait mean that the planner is looping. */
const stepsAtMost = 200;

export interface ScenarioState {
  world: World;
  record: UpdateRecord | null;
}

export const openScenario = (): ScenarioState => ({ world: emptyWorld(), record: null });

/** Runs the commands and returns the blocks with their current output. */
export function runScenario(blocks: Block[]): Block[] {
  const scenario = openScenario();
  return blocks.map((block) => {
    const lines = block.commands.flatMap((line) => runLine(scenario, line));
    return { ...block, output: lines.length > 0 ? lines.join('\n') : 'ok' };
  });
}

function emptyWorld(): World {
  return {
    nodes: [],
    self: '',
    epoch: 1,
    raftLeader: null,
    foreignPeers: [],
    heartbeatMs: 1_000,
    nowMs: 0,
    since: new Map(),
  };
}

const commands: Record<string, (scenario: ScenarioState, command: Command) => string[]> = {
  cluster: (scenario, { given }) => {
    const release = given.release ?? 'A';
    const voters = (given.voters ?? '').split(',').map((id) => createNode(id, 'voter', release));
    const workers = (given.workers?.split(',') ?? []).map((id) => createNode(id, 'worker', release));
    const self = given.leader ?? voters[0]?.nodeId ?? '';
    const heartbeatMs = parseTime(given.heartbeat ?? '1s');
    const nodes = [...voters, ...workers];
    scenario.world = { ...emptyWorld(), nodes, self, heartbeatMs, raftLeader: given.raft ?? self };
    scenario.record = null;
    return [];
  },
  preflight: (scenario, command) => formatPlan(preflight(preflightInput(scenario.world, command))),
  update: (scenario, command) => {
    const input = preflightInput(scenario.world, command);
    const made = preflight(input);
    if (made.refusals.length > 0) return formatPlan(made);
    const { self, epoch } = scenario.world;
    const beginning = {
      service: 'claudecluster',
      startedAt: '2026-02-17T14:30:00Z',
      suffix: '1',
      by: 'ops',
      kind: 'update' as const,
    };
    scenario.record = newRecord(made, input.options, { ...beginning, leader: self, epoch });
    stage(nodeIn(scenario.world, self), command.given.to ?? 'B');
    return formatPlan(made);
  },
  step: (scenario, command) => oneStep(scenario, command).lines,
  run: (scenario) => manySteps(scenario, () => false),
  advance: (scenario, { given }) => {
    const [nodeId, phase] = (given.until ?? ':').split(':');
    return manySteps(
      scenario,
      (step) => advanceHealthyNodes(scenario, step),
      (record) => record.tasks.some((task) => task.nodeId === nodeId && task.phase === phase),
    );
  },
  node: (scenario, command) => changeNode(scenario.world, scenario.record, command),
  raft: (scenario, { given, words }) => {
    if (words[0] === 'external') setExternalEtcd(scenario.world);
    else scenario.world.raftLeader = words[0] === 'none' ? null : (given.leader ?? null);
    return [];
  },
  leader: (scenario, { words }) => {
    takeOver(scenario.world, words[0] ?? '');
    return adopt(scenario);
  },
  wait: (scenario, { words }) => {
    passTime(scenario.world, parseTime(words[0] ?? ''));
    return [];
  },
  request: (scenario, { words }) => {
    const resumes = words[0] === 'resume';
    const requested = resumes ? null : (words[0] as UpdateRecord['requested']);
    const before = running(scenario);
    scenario.record = { ...before, requested, canaryPassed: before.canaryPassed || resumes };
    return [];
  },
  record: (scenario) => formatRecord(running(scenario)),
  world: (scenario) => formatWorld(scenario.world),
};

/** Runs one command and returns its output. */
export function runLine(scenario: ScenarioState, line: string): string[] {
  const command = parseCommand(line);
  const run = commands[command.name];
  if (run === undefined) throw new Error(`no such command: ${command.name}`);
  return run(scenario, command);
}

function running(scenario: ScenarioState): UpdateRecord {
  if (scenario.record === null) throw new Error('no update was begun in this scenario');
  return scenario.record;
}

/** Takes over another leader's record, as RollingUpdater does. */
function adopt(scenario: ScenarioState): string[] {
  const { self, epoch } = scenario.world;
  if (scenario.record !== null) {
    scenario.record = {
      ...scenario.record,
      leader: self,
      epoch,
      leaderMoves: scenario.record.leaderMoves + 1,
      waiting: null,
    };
  }
  return [`${self} is now the leader, epoch ${epoch}`];
}

// ------------------------------------------------------------------------------------- steps

function oneStep(scenario: ScenarioState, command: Command): { step: UpdateStep; lines: string[] } {
  const { world } = scenario;
  const before = running(scenario);
  if (isEnded(before)) throw new Error('the update of this scenario has ended');
  const observation = observe(world);
  const step = plan(observation, before);
  if (step.kind === 'stage') return stageAtOnce(scenario, command);
  const lines = formatStep(step);
  if (step.kind === 'await') {
    noteAwait(world.since, step.key, world.nowMs);
    return { step, lines };
  }
  const intended = apply(scenario, recordIntent(before, step, observation), lines);
  if (command.words.includes('lost')) return { step, lines: [...lines, '  (the leader died before it was done)'] };
  const outcome = outcomeOf(scenario, step, command);
  const done = outcome.kind === 'ok' || outcome.kind === 'staged' || command.given['done-but-refused'] !== undefined;
  if (done) act(world, step, intended);
  if (command.words.includes('unrecorded')) return { step, lines: [...lines, '  (the leader died after it was done)'] };
  noteUpdateStep(world.since, step, outcome, world.nowMs);
  if (step.kind === 'handOver' && outcome.kind === 'ok') return { step, lines: [...lines, ...adopt(scenario)] };
  apply(scenario, recordOutcome(intended, step, outcome), lines);
  if (outcome.kind === 'retry') lines.push(`  (no answer: ${outcome.seen})`);
  return { step, lines };
}

/** Concurrent staging counts as one step in a scenario. */
function stageAtOnce(scenario: ScenarioState, command: Command): { step: UpdateStep; lines: string[] } {
  const { world } = scenario;
  const observation = observe(world);
  const steps: Extract<UpdateStep, { kind: 'stage' }>[] = [];
  for (;;) {
    const step = plan({ ...observation, underWay: steps }, running(scenario));
    if (step.kind !== 'stage') break;
    steps.push(step);
  }
  const sources = [...new Set(steps.map(({ from }) => from))];
  const lines = sources.map((source) => {
    const some = steps.filter(({ from }) => from === source) as [(typeof steps)[number]];
    return describeUpdateStep({ ...some[0], nodes: some.flatMap(({ nodes }) => nodes) });
  });
  const [first] = steps as [UpdateStep];
  for (const step of steps) apply(scenario, recordIntent(running(scenario), step, observation), lines);
  if (command.words.includes('lost'))
    return { step: first, lines: [...lines, '  (the leader died before it was done)'] };
  for (const step of steps) {
    const outcome = outcomeOf(scenario, step, command);
    if (outcome.kind === 'staged') act(world, step, running(scenario));
    noteUpdateStep(world.since, step, outcome, world.nowMs);
    apply(scenario, recordOutcome(running(scenario), step, outcome), lines);
  }
  return { step: first, lines };
}

function apply(scenario: ScenarioState, change: Change<UpdateRecord>, lines: string[]): UpdateRecord {
  const before = running(scenario);
  for (const event of change.events) {
    if (event.kind === 'failure' && event.failure !== undefined && !lines[0]?.includes(event.failure.seen)) {
      lines.push(...formatFailure(event.failure));
    }
  }
  lines.push(...formatChange(before, change.record));
  if (change.quarantine !== null) lines.push(`  quarantined: ${change.record.target.buildHash}`);
  scenario.record = change.record;
  return change.record;
}

function outcomeOf(scenario: ScenarioState, step: UpdateStep, { given }: Command): StepOutcome {
  if (given.retry !== undefined) return { kind: 'retry', ms: 10, seen: given.retry };
  const refused = given.refused ?? given['done-but-refused'];
  const whose = 'nodeId' in step ? step.nodeId : given.on;
  if (refused !== undefined && typeof whose === 'string') {
    return { kind: 'refused', ms: 10, failure: failureOf(scenario, whose, refused, given.kind) };
  }
  if (step.kind !== 'stage') return { kind: 'ok', ms: 10 };
  const results = step.nodes.map(({ nodeId }) => {
    const down = scenario.world.nodes.find((node) => node.nodeId === nodeId && !node.answers);
    const fails = nodeId === given.fails ? failureOf(scenario, nodeId, given.seen ?? 'it failed', given.kind) : null;
    const failure = down === undefined ? fails : failureOf(scenario, nodeId, down.unreachableWhy, 'fetch');
    return { nodeId, ms: 10, bytesTransferred: 100, failure };
  });
  return { kind: 'staged', ms: 10, results };
}

function failureOf(scenario: ScenarioState, nodeId: string, seen: string, kind = 'activate'): Failure {
  const phase = running(scenario).tasks.findLast((task) => task.nodeId === nodeId)?.phase ?? 'pending';
  const next = `see the log of ${nodeId}`;
  return { nodeId, kind: kind as FailureKind, phase, seen, wanted: 'the step to succeed', next, evidence: [] };
}

/** Runs steps. At each wait it continues only if `goOn` returns true. `done` stops it after a step. */
function manySteps(
  scenario: ScenarioState,
  goOn: (step: UpdateStep) => boolean,
  done: (record: UpdateRecord) => boolean = () => false,
): string[] {
  const lines: string[] = [];
  for (let count = 0; count < stepsAtMost; count += 1) {
    const made = oneStep(scenario, { name: 'step', words: [], given: {} });
    const goesOn = made.step.kind === 'await' && goOn(made.step);
    if (!goesOn) lines.push(...made.lines);
    if (isEnded(running(scenario)) || done(running(scenario))) return lines;
    if (made.step.kind === 'await' && !goesOn) return lines;
  }
  throw new Error(`more than ${stepsAtMost} steps:\n${lines.slice(-20).join('\n')}`);
}

/** Restarts activated nodes and lets the others send heartbeats. Returns false if that cannot end the wait. */
function advanceHealthyNodes({ world }: ScenarioState, step: UpdateStep): boolean {
  if (step.kind !== 'await' || !/^(health|stable|rollback):/.test(step.key)) return false;
  const switched = world.nodes.find((node) => node.installed !== node.runs);
  if (switched !== undefined) restartNode(world, switched);
  else passTime(world, world.heartbeatMs);
  return true;
}

// ------------------------------------------------------------------------------------- preflight

function preflightInput(world: World, { given }: Command): PreflightInput {
  const observation = observe(world);
  const to = given.to ?? 'B';
  const [min = 1, max = 1] = (given.protocol ?? '8-9').split('-').map(Number);
  const since = { startedBy: 'ops', startedAt: '2026-02-17T14:00:00Z' };
  const leads = given.epoch !== '0';
  return {
    observation: leads ? observation : { ...observation, epoch: 0 },
    options: optionsOf(given),
    release:
      given.invalid === undefined
        ? { version: versionOf(to, { min, max }), sizeBytes: Number(given.size ?? 1_000_000) }
        : { invalid: given.invalid, next: 'build it again: `npm run build`' },
    running: given.running === undefined ? null : { id: given.running, ...since },
    quarantine: given.quarantine === undefined ? null : { buildHash: to, why: given.quarantine },
    voterHold: given['voter-hold'] === undefined ? null : voterHoldOf(given['voter-hold']),
    leader: leads ? world.self : (given.leads ?? null),
    planHash: given.plan ?? null,
  };
}

function voterHoldOf(nodeId: string): NonNullable<PreflightInput['voterHold']> {
  const held: VoterHold = { v: 1, kind: 'trial', nodeId, updateId: 'by-hand-1', at: '2026-02-17T14:00:00Z' };
  return { nodeId, seen: describeVoterHold(held), next: voterHoldRemedy(held) };
}

const times: Record<string, keyof UpdateOptions> = {
  health: 'healthTimeoutMs',
  stabilize: 'stabilizeTimeoutMs',
  trial: 'trialMs',
  gate: 'gateTimeoutMs',
  drain: 'drainTimeoutMs',
  rollback: 'rollbackTimeoutMs',
  'canary-for': 'canaryMs',
};
const counts: Record<string, keyof UpdateOptions> = {
  heartbeats: 'heartbeats',
  lag: 'maxLagEntries',
  'stage-concurrency': 'stageConcurrency',
  'workers-at-once': 'maxUnavailableWorkers',
  'may-fail': 'maxFailedWorkers',
  max: 'max',
};

const flags: Record<string, keyof UpdateOptions> = {
  'accept-downtime': 'acceptDowntime',
  'skip-offline': 'skipOffline',
  rehearse: 'rehearse',
  canary: 'canary',
};

function optionsOf(given: Record<string, string>): UpdateOptions {
  const options: Record<string, unknown> = { ...defaultOptions };
  for (const [name, value] of Object.entries(given)) {
    if (times[name] !== undefined) options[times[name]] = parseTime(value);
    if (counts[name] !== undefined) options[counts[name]] = Number(value);
    if (name === 'on-failure') options.onFailure = value;
    if (flags[name] !== undefined) options[flags[name]] = value === 'yes';
    if (name === 'only') options.only = value.split(',');
  }
  return options as unknown as UpdateOptions;
}
