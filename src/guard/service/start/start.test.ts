import { writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { shopSpec } from '../../../../test/support/fake-services.ts';
import { createHost } from '../../../../test/support/service-guard.ts';
import type { Placement } from '../../../ports/services.ts';
import { assignmentFile } from '../../../services/assignment.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { type ProcessRecord, readRecord } from '../files.ts';
import { decideSlot, type SlotChoice, type SlotFacts, type Target } from '../slots/slot-choice.ts';
import type { BesideOrder, SlotStates } from '../slots/slot-states.ts';
import { asChosen, asLeaving, type SlotFiles, slotStatesOf } from '../slots/stored-slots.ts';
import { decideRestart, type OrderedSlot, type RestartFacts } from './slot-start.ts';
import { beforeStart, decideStart, isFreeStart, mustLeaveSlots, type StartFacts } from './start.ts';
import { type InstanceStart, recordOfStart, type StartHistory } from './start-record.ts';

const spec = shopSpec('a');

const record = (changes: Partial<ProcessRecord> = {}): ProcessRecord => ({
  incarnation: 'before',
  release: 'a',
  state: 'running',
  why: '',
  startedAtMs: 0,
  port: null,
  bootId: 'boot',
  trialId: '',
  counted: false,
  crashes: 0,
  byHand: false,
  portWasTaken: false,
  ...changes,
});

// Release a serves in web.1, and a deployment orders release b in web.2.
const servesA = record({ slot: 'web.1', slotSeries: 'series-a', checked: 'process-a' });
const processA = record({ incarnation: 'process-a', series: 'series-a' });
const processB = record({ incarnation: 'process-b', series: 'series-b', release: 'b' });
const order: BesideOrder = {
  id: 'order-b',
  slot: 'web.2',
  series: 'series-b',
  release: 'b',
  bootId: 'boot',
  updateId: 'd-b',
  bootsMax: 3,
  askedAtMs: 0,
  crashesBefore: 2,
};
const chosen = asChosen(order, {
  updateId: 'd-b',
  process: processB,
  health: 'checked',
  serving: { ...servesA, incarnation: 'process-a' },
});
const servesB = record({
  release: 'b',
  slot: 'web.2',
  slotSeries: 'series-b',
  formerSeries: 'series-a',
  taken: order.id,
});

const statesOf = (files: Partial<SlotFiles>): SlotStates =>
  slotStatesOf({
    start: servesA,
    order: null,
    records: { 'web.1': processA, 'web.2': processB },
    hasWeb: true,
    ...files,
  });

describe('the start of an instance', () => {
  const obstacles = { undecrypted: '', missingData: '', forbidden: '' };
  const all = { undecrypted: 'no key', missingData: 'no data', forbidden: 'too old' };
  const choice: SlotChoice = { kind: 'restart', slot: 'web.2' };
  const facts: StartFacts = {
    release: 'a',
    revision: '',
    spec,
    dir: '/a',
    hasWeb: true,
    choice: null,
    port: 80,
    stopped: false,
    secrets: {},
    obstacles,
  };
  const idle = (why: string): object => ({ kind: 'idle', why: expect.stringContaining(why) });

  it.each<[string, Partial<StartFacts>, object]>([
    ['runs web in place', {}, { kind: 'in-place', dir: '/a', port: 80 }],
    ['leaves web to a slot', { choice }, { kind: 'in-slot', slot: 'web.2' }],
    ['is idle without a release', { release: emptyRelease, spec: null, stopped: true }, idle('no release')],
    ['is idle after a stop', { stopped: true, obstacles: all }, idle('stopped by')],
    ['is idle with an unreadable release', { spec: null, obstacles: all }, idle('cannot be read')],
    ['is idle if the guard finds nothing to run', { dir: null }, idle('cannot be read')],
    ['is idle without its secrets', { obstacles: all }, idle('no key')],
    ['is idle without its secrets, also with a slot', { choice, obstacles: all }, idle('no key')],
    ['is idle without its data', { hasWeb: false, obstacles: { ...all, undecrypted: '' } }, idle('no data')],
    [
      'leaves missing data to the slot',
      { choice, obstacles: { ...obstacles, missingData: 'no data' } },
      { kind: 'in-slot' },
    ],
    [
      'refuses only web if the release is forbidden',
      { obstacles: { ...obstacles, forbidden: 'too old' } },
      { kind: 'web-refused', why: 'too old' },
    ],
    [
      'leaves a forbidden release to the replicas on a host without web',
      { hasWeb: false, obstacles: { ...obstacles, forbidden: 'too old' } },
      { kind: 'web-elsewhere' },
    ],
  ])('%s', (_name, changes, decision) => {
    expect(decideStart({ ...facts, ...changes })).toMatchObject(decision);
  });

  it('is repeated if an assignment takes web away before the record is written', async () => {
    const { deps, base, activate } = await createHost();
    const hosts: Placement = { names: [], roles: ['voter'] };
    const assign = (role: 'voter' | 'worker'): void => {
      const node = { nodeId: 'n1', role, labels: {} };
      writeFileSync(assignmentFile(base), JSON.stringify({ epoch: 1, sequence: 1, node, singletons: [] }));
    };
    assign('voter');
    await activate(addServiceRelease(base, { v: 2, version: '3.0.0', web: { hosts } }));
    // The start asks for the port after its first read of the assignment.
    deps.unit.portOf = () => {
      assign('worker');
      return 80;
    };
    expect(beforeStart(deps)).toMatchObject({ run: null, why: 'this node has no web process' });
    expect(readRecord(deps)?.idle).toBe('web');
  });
});

describe('the wait for the slots', () => {
  const inPlace: Target = { release: 'c', spec: { ...spec, overlap: false } };
  const inSlot: Target = { release: 'c', spec: { ...spec, domain: ['shop.test'], port: null } };
  const stopped: Target = { release: 'a', spec: null };
  const onlyB = { start: record(), records: { 'web.1': null, 'web.2': processB } };

  it.each<[string, boolean, Partial<SlotFiles>, Target]>([
    ['the first start of a boot', false, { start: null }, inPlace],
    ['a release that overlaps', false, {}, inSlot],
    ['a release that does not overlap', true, {}, inPlace],
    ['a stop', true, {}, stopped],
    ['a repeated start while the slots end', true, { start: asLeaving(servesA) }, inPlace],
    ['a crash in place while a slot ends', false, onlyB, { ...inPlace, release: 'a' }],
    ['another release in place while a slot ends', true, onlyB, inPlace],
    ['another release in place beside an ordered slot', false, { ...onlyB, order }, inPlace],
  ])('is needed for %s: %s', (_name, waits, files, target) => {
    expect(mustLeaveSlots(statesOf(files), target)).toBe(waits);
  });
});

it.each<[string, boolean, ProcessRecord | null]>([
  ['no start', false, null],
  ['a start before the trial', false, servesA],
  ['a start in place', false, record({ trialId: 't' })],
  ['a worker that has recycled', true, record({ trialId: 't', recycled: true })],
  ['a start in a slot', true, { ...servesA, trialId: 't' }],
  ['a wait for the slots', false, asLeaving({ ...servesA, trialId: 't' })],
])("a trial's start after %s is free: %s", (_name, isFree, previous) => {
  expect(isFreeStart(previous, 't')).toBe(isFree);
});

describe('the choice of a slot', () => {
  const restart = (slot: 'web.1' | 'web.2'): SlotChoice => ({ kind: 'restart', slot });
  const target = { release: 'b' };
  const switched = statesOf({ start: servesB, order: chosen });
  const rolledBack = { ...servesA, formerSeries: 'series-b', taken: order.id };
  const restartedB = { 'web.1': processA, 'web.2': { ...processB, incarnation: 'later' } };

  it.each<[string, Partial<SlotFacts>, SlotChoice]>([
    ['begins with the first slot', { states: statesOf({ start: null }) }, restart('web.1')],
    [
      'avoids the slot of an order',
      { states: statesOf({ start: null, order: { ...order, slot: 'web.1' } }) },
      restart('web.2'),
    ],
    ['keeps the process that serves', {}, { kind: 'keep', slot: 'web.1', series: 'series-a', checked: 'process-a' }],
    ['restarts that process on request', { mustRestart: true }, restart('web.1')],
    ['restarts a slot that was leaving', { states: statesOf({ start: asLeaving(servesA) }) }, restart('web.1')],
    [
      'switches to the chosen process',
      { states: statesOf({ order: chosen }), target },
      { kind: 'switch', slot: 'web.2', series: 'series-b', checked: 'process-b' },
    ],
    ['never switches to a candidate', { states: statesOf({ order }), target }, restart('web.1')],
    [
      'never switches to a chosen slot that has restarted',
      { states: statesOf({ order: chosen, records: restartedB }), target },
      restart('web.1'),
    ],
    [
      'rolls back to the standby',
      { states: switched },
      { kind: 'rollback', slot: 'web.1', series: 'series-a', checked: 'process-a' },
    ],
    ['gives a trial no standby', { states: switched, onTrial: true }, restart('web.2')],
    [
      'never returns to a rejected process',
      { states: statesOf({ start: rolledBack, order: chosen }), target },
      restart('web.1'),
    ],
  ])('%s', (_name, changes, choice) => {
    const facts = { states: statesOf({}), target: { release: 'a' }, mustRestart: false, onTrial: false };
    expect(decideSlot({ ...facts, ...changes })).toEqual(choice);
  });
});

describe('a slot whose process has ended', () => {
  const serving: OrderedSlot = { name: 'serving', slot: 'web.2', record: null, order, checked: undefined };
  const candidate: OrderedSlot = { name: 'candidate', slot: 'web.2', record: null, order };
  const trial = { id: 't', bootsMax: 3 };
  const rollback = 'has ended, and waits for the rollback';

  it.each<[string, Partial<RestartFacts>, string | null]>([
    ['restarts outside a trial', { crashes: 9 }, null],
    ['stays down after a switch to it', { trial, switchedTo: 'series-b' }, rollback],
    ['restarts as a candidate with starts left', { state: candidate, crashes: 4 }, null],
    ['stays down as a candidate without starts', { state: candidate, crashes: 5 }, 'has used up its starts'],
    ['restarts on a trial with starts left', { trial, startedOnTrial: 't', crashes: 2 }, null],
    ['stays down on a trial without starts', { trial, startedOnTrial: 't', crashes: 3 }, rollback],
    ['restarts after the commit of its trial', { startedOnTrial: 't' }, null],
    ['stays down after the failure of its trial', { startedOnTrial: 't', isTarget: false }, rollback],
    ['restarts if another version is installed without a trial', { isTarget: false }, null],
    ['restarts as the rollback target of a switch', { trial, switchedTo: 'series-c', isTarget: false }, null],
    ['stays down before a trial in place', { trial, isTarget: false }, 'has ended, and waits for the release on trial'],
  ])('%s', (_name, changes, why) => {
    const facts = { state: serving, crashes: 1, trial: null, switchedTo: null, startedOnTrial: '', isTarget: true };
    const decision = why === null ? { kind: 'restart' } : { kind: 'stay-down', why: `web.2 ${why}` };
    expect(decideRestart({ ...facts, ...changes })).toEqual(decision);
  });
});

describe('the record of a start', () => {
  const guard = { result: { action: 'start' }, counted: false } as InstanceStart['guard'];
  const start: InstanceStart = {
    release: 'a',
    revision: '',
    spec,
    choice: null,
    port: 80,
    guard,
    why: '',
    whyCode: 'other',
    idle: null,
  };
  const next = record({ incarnation: 'new' });
  const history: StartHistory = {
    previous: record({ series: 'old' }),
    next,
    fellBackFrom: undefined,
    order: null,
    serving: null,
    portWasTaken: false,
    isSuccessor: false,
  };
  const onTrial = { ...next, trialId: 't' };
  const recycled = record({ series: 'old', recycled: true });

  it.each<[string, InstanceStart['idle'], Partial<StartHistory>, Partial<ProcessRecord>]>([
    ['has no series without replicas', null, { previous: null }, {}],
    ['continues the series after a crash of web', null, {}, { series: 'old' }],
    ['begins a series with a release', null, { previous: record({ series: 'old', release: 'b' }) }, { series: 'new' }],
    ['begins a series with a trial', null, { next: onTrial }, { series: 'new', trialId: 't' }],
    ['begins a series with a stop', 'instance', {}, { series: 'new', idle: 'instance' }],
    [
      'keeps the incarnation of a trial without web',
      'web',
      { previous: record({ series: 'old', trialId: 't', idle: 'web' }), next: onTrial },
      { series: 'old', trialId: 't', idle: 'web', incarnation: 'before' },
    ],
    [
      'continues a worker that has recycled',
      null,
      { previous: recycled, isSuccessor: true },
      { series: 'old', first: { incarnation: 'before', startedAtMs: 0 } },
    ],
    [
      'names the former process and the order after a switch',
      null,
      { previous: servesA, order, serving: { slot: 'web.2', series: 'series-b', checked: 'process-b' } },
      { slot: 'web.2', slotSeries: 'series-b', formerSeries: 'series-a', checked: 'process-b', taken: order.id },
    ],
    ['keeps an order closed after it leaves the slots', null, { previous: servesB, order }, { taken: order.id }],
  ])('%s', (_name, idle, changes, fields) => {
    expect(recordOfStart({ ...start, idle }, { ...history, ...changes })).toEqual({ ...next, port: 80, ...fields });
  });
});
