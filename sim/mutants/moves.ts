/** Safeguards of moves. These mutants run in the seeds of the simulation of services that have a move. */
import type { Mutant } from './list.ts';

type Edit = [file: string, old: string, fresh: string];

const mutant = (name: string, promise: string, ...changes: Edit[]): Mutant => ({
  name: `moves: ${name}`,
  promise,
  services: true,
  feature: 'moves',
  changes: changes.map(([file, old, fresh]) => ({ file: `src/${file}`, old, new: fresh })),
});

const seal = 'guard/service/start/seal.ts';
const requests = 'guard/snapshots/requests.ts';
const moves = 'deploy/snapshots/move/moves.ts';
const phases = 'deploy/snapshots/move/phases.ts';
const steps = 'deploy/snapshots/move/steps.ts';

const sealMutants: Mutant[] = [
  mutant(
    'the seal is not written',
    'seal',
    [requests, 'writeSeal(deps, request);', ''],
    [seal, 'if (readSeal(base)?.move !== move)', 'if (false)'],
  ),
  mutant('the guard does not obey the seal', 'seal', [
    'guard/service/start/start-plan.ts',
    'whySealed(deps, release) || ',
    '',
  ]),
  mutant('the seal leaves commands running', 'no lost write', [requests, 'await endAllRuns(deps);', '']),
  mutant("another move's request lifts the seal", 'old copy', [seal, "sealedBy === move || sealedBy === ''", 'true']),
  mutant('a late request writes the seal again', 'convergence', [seal, 'liftedMoves(deps).includes(move)', 'false']),
  mutant('a discard lifts the seal of a host that has the release', 'old copy', [
    'deploy/snapshots/move/copies.ts',
    'sealed?.move === id && ',
    'false && ',
  ]),
  mutant('a move back lifts the seal before the swap', 'seal', [
    steps,
    'const isOldCopy = ',
    "if (earlier && !move.usesOldCopy) await deps.agents(node).call(service, 'unseal', { epoch, move: earlier });\nconst isOldCopy = ",
  ]),
];

const orderMutants: Mutant[] = [
  mutant('the space of the target is not checked', 'target first', [
    'deploy/snapshots/move/plan-move.ts',
    '...refuseSpace(target, copied),',
    '',
  ]),
  mutant('the switch precedes the last pass', 'no lost write', [
    steps,
    "return (await runPass(step, route, service, 'last')).copiedBytes;",
    "return (void runPass(step, route, service, 'last').catch(() => {}), 0);",
  ]),
  mutant('the start precedes the swap', 'no lost write', [
    steps,
    'await Promise.all(definitions.map(swapIn));',
    'await startAll(step, move.to); await Promise.all(definitions.map(swapIn));',
  ]),
  mutant('the seal is lifted before the revert is recorded', 'seal', [
    moves,
    'await recordOutcome(deps, move, epoch, {',
    `await deps.agents({ nodeId: move.from }).call(service, 'unseal', { epoch, move: move.id });
    await recordOutcome(deps, move, epoch, {`,
  ]),
  mutant(
    'an abort is accepted after the switch',
    'abort',
    [moves, 'if (!isBeforeSwitch(move)) {', 'if (false) {'],
    [
      phases,
      "case 'sealing':\n      // This record",
      "case 'sealing':\ncase 'swapping':\ncase 'starting':\n// This record",
    ],
  ),
  mutant('a failed revert leaves the service stopped', 'convergence', [
    phases,
    "latest.phase === 'reverting' && next.sourceMayBeDown",
    'false',
  ]),
  mutant('a leader that is elected again keeps its old attempt', 'convergence', [
    moves,
    'known.isSuperseded = true;',
    '',
  ]),
  mutant('an old copy starts without consent', 'no lost write', [
    'deploy/snapshots/move/group.ts',
    'const refusals = acceptLoss',
    'const refusals = true',
  ]),
  mutant('the hold begins only after the stop', 'requests wait', [
    'deploy/snapshots/move/state.ts',
    "move.phase !== 'copying' && ",
    "move.phase !== 'copying' && move.phase !== 'stopping' && ",
  ]),
  mutant('a held request meets the stopped process', 'requests wait', [
    'guard/proxy/render.ts',
    'route.process?.readyMs === 0',
    'false',
  ]),
];

export const moveMutants: Mutant[] = [...sealMutants, ...orderMutants];
