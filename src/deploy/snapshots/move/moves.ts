/**
 * Moves services with their data to another host, on the leader (design/moves.md). A move is a restore whose source is
 * another host, so it uses the tasks, the swap and the exclusion of ../restore/. This file accepts the requests.
 * - group.ts, gather.ts, plan-move.ts: the services that move together; what their hosts say; refusals and notes
 * - state.ts, phases.ts: the record in the definitions, and that record after each outcome (pure)
 * - mover.ts, steps.ts: repeats and records the phases, also those of a former leader; what each one does
 * - prepare.ts, passes.ts: release, secrets and sites for the target; the copy of the data
 * - held-requests.ts: the count of the requests during the pause
 * - copies.ts, former-hosts.ts: the old data and the old host afterwards
 */
import { isDeepStrictEqual } from 'node:util';
import { refusedBy } from '../../../base/refusal.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { createStallLogger } from '../../../rollout/stalls.ts';
import { amendDefinitions } from '../../5-record/amend-definition.ts';
import { ownEpoch } from '../../builds/builds.ts';
import type { Definition } from '../../model/definition.ts';
import type { SnapshotRequest } from '../api.ts';
import { existing } from '../restore/gather.ts';
import type { RestoreDeps } from '../restore/restorer.ts';
import type { MoveCalls, MoveView } from './api.ts';
import { doChore, findChore } from './copies.ts';
import { gatherPlan } from './gather.ts';
import { continueMove, recordOutcome, type Watch } from './mover.ts';
import { withPartialCopy } from './phases.ts';
import { isBeforeSwitch, type Move, moveCommand, pastMovesOf, runningMove } from './state.ts';

export interface LeaderMoves {
  /** They throw ClusterError. */
  calls: { [A in keyof MoveCalls]: (request: SnapshotRequest<A>) => Promise<MoveCalls[A]['result']> };
  /** Continues the running moves in the background, and tidies up after ended ones. It reads nothing otherwise (P12). */
  tend(definitions: Definition[], members: NodeInfo[], epoch: number, signal: AbortSignal): void;
}

/** A chore that has failed is repeated after this long, ms. */
const choreRestMs = 30_000;

export function createMoves(deps: RestoreDeps): LeaderMoves {
  /** By the id of a move that this leader is continuing. */
  const watches = new Map<string, Watch>();
  /** By service: the time before which it gets no further chore, by the monotonic clock. */
  const busyUntilMs = new Map<string, number>();
  const stalls = createStallLogger(deps.logger, 'deployment');

  const statusOf = async (service: string): Promise<MoveView | null> => {
    const latest = (await existing(deps, service)).move?.latest;
    if (latest === undefined) return null;
    const {
      generation: _generation,
      targetSeals: _seals,
      acceptDowntime: _accepts,
      pausedAt: _at,
      countSeries: _series,
      ...view
    } = latest;
    const progress = watches.get(latest.id)?.progress;
    return { ...view, ...(progress && { progress }) };
  };

  const follow = (service: string, { id }: Move, epoch: number, signal: AbortSignal): void => {
    const known = watches.get(id);
    // An attempt of an earlier leadership ends first.
    if (known !== undefined && known.epoch !== epoch) {
      known.isSuperseded = true;
      known.interrupt?.();
    }
    if (known !== undefined) return;
    const watch = { moveId: id, epoch };
    watches.set(id, watch);
    void continueMove(deps, service, watch, signal)
      .then(stalls.reset, (thrown) => stalls.report(asClusterError(thrown)))
      .finally(() => watches.delete(id));
  };

  const tidy = (definition: Definition, members: NodeInfo[], epoch: number): void => {
    const { name } = definition;
    if (deps.clock.nowMs() < (busyUntilMs.get(name) ?? 0)) return;
    const chore = findChore(definition, members, epoch);
    if (chore === null) return void busyUntilMs.delete(name);
    busyUntilMs.set(name, Number.POSITIVE_INFINITY);
    doChore(deps, definition, chore, members, epoch).then(
      () => busyUntilMs.delete(name),
      (thrown: unknown) => {
        busyUntilMs.set(name, deps.clock.nowMs() + choreRestMs);
        deps.logger.warn(
          { service: name, chore: chore.kind, err: asClusterError(thrown).toJSON() },
          'former host not tidied up, retrying later',
        );
      },
    );
  };

  return {
    calls: {
      planMove: async (request) => (await gatherPlan(deps, request, await ownEpoch(deps))).plan,
      async move(request) {
        if ((await statusOf(request.service))?.id !== request.id)
          await begin(deps, request, await ownEpoch(deps)).finally(deps.wake);
        return (await statusOf(request.service)) as MoveView;
      },
      moveStatus: ({ service }) => statusOf(service),
      async abortMove(request) {
        const { id } = await abort(deps, request, await ownEpoch(deps));
        watches.get(id)?.interrupt?.();
        return (await statusOf(request.service)) as MoveView;
      },
    },
    tend(definitions, members, epoch, signal) {
      for (const definition of definitions) {
        const move = runningMove(definition);
        if (move === undefined) tidy(definition, members, epoch);
        else follow(definition.name, move, epoch, signal);
      }
    },
  };
}

/** Writes the record, unless one of the services has changed since its plan. */
async function begin(deps: RestoreDeps, request: SnapshotRequest<'move'>, epoch: number): Promise<void> {
  const { plan, parts } = await gatherPlan(deps, request, epoch);
  if (plan.refusals.length > 0) throw refusedBy(plan);
  const { id, by, acceptDowntime } = request;
  const { from, to, usesOldCopy } = plan;
  const services = plan.services.map(({ name }) => name);
  const seals = parts.flatMap(({ definition, target }) =>
    target.report.sealed ? [[definition.name, target.report.sealed.move]] : [],
  );
  const latest: Move = {
    ...{ id, from, to, services, by, phase: 'copying', why: '', next: '', deployments: {} },
    startedAt: deps.clock.wallIso(),
    generation: generationOfEpoch(epoch),
    stopped: plan.services.filter(({ isStopped }) => isStopped).map(({ name }) => name),
    targetSeals: Object.fromEntries(seals),
    ...(acceptDowntime && { acceptDowntime }),
    ...(usesOldCopy && { usesOldCopy }),
  };
  const versionOf = (one: Definition | undefined): unknown[] => [
    one?.current,
    one?.hosts,
    one?.stopped,
    one?.restore,
    one?.move?.latest,
    one?.move?.copies.filter(({ state }) => state === 'discarded' && usesOldCopy),
    one?.last?.kind === 'update' ? one.running : null,
  ];
  await amendDefinitions(deps, services, epoch, (stored) => {
    if (stored.every(({ move }) => move?.latest.id === id)) return null;
    const changed = stored.find((one, at) => !isDeepStrictEqual(versionOf(one), versionOf(parts[at]?.definition)));
    if (changed)
      throw new ClusterError('conflict', `${changed.name} has just changed`, { next: 'run the command again' });
    const definitions = stored.map((one) => ({
      ...one,
      move: { formerHosts: [], copies: [], ...one.move, past: pastMovesOf(one), latest },
    }));
    return {
      definitions: usesOldCopy ? definitions : definitions.map((one) => withPartialCopy(one, to, latest.startedAt)),
    };
  });
  deps.logger.info({ services, moveId: id, from, to, epoch, by }, 'move has begun');
}

/** Returns the move once it can no longer switch. */
async function abort(deps: RestoreDeps, { service, by }: SnapshotRequest<'abortMove'>, epoch: number): Promise<Move> {
  for (let aborted: Move | undefined; ;) {
    const definition = await existing(deps, service);
    const move = runningMove(definition);
    if (move?.phase === 'reverting') return move;
    if (aborted && definition.move?.latest.phase === 'failed') return aborted;
    if (move === undefined)
      throw new ClusterError('refused', `${service} is not moving`, {
        next: `\`claudecluster services show ${service}\``,
      });
    if (!isBeforeSwitch(move)) {
      const next = `when the move has ended, ${moveCommand(service, `--to ${move.from}`)} moves it back`;
      throw new ClusterError('refused', `${service} has already switched to ${move.to}, which may have newer data`, {
        next,
      });
    }
    const next = `${moveCommand(service, `--to ${move.to}`)} continues from the partial copy`;
    await recordOutcome(deps, move, epoch, { kind: 'failed', why: `${by} aborted it`, next, isAborted: true });
    aborted = move;
  }
}
