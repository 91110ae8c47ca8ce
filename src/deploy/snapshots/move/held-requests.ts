/**
 * Counts the requests of a move's pause, on every host whose proxy takes visitors of its services. The leader notes the
 * series of each count before the stop. A count with another series, or without one, has missed part of the pause.
 */
import { sumBy } from '../../../base/sum.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import type { Definition } from '../../model/definition.ts';
import { onlineNode } from '../restore/restorer.ts';
import type { MoveFigures } from './api.ts';
import type { Attempt } from './prepare.ts';
import { forwardersOf } from './state.ts';

/** `held` is undefined if the host has no count, or does not respond. */
interface Reading {
  service: string;
  nodeId: string;
  held: InstanceReport['heldRequests'];
}

const quick = { timeoutMs: 5_000 };

function readCounts({ deps, move }: Attempt, definition: Definition): Promise<Reading[]> {
  const { name: service, domains } = definition;
  const isHeld = domains !== undefined && !move.stopped.includes(service);
  // The DNS records may lead to any of them.
  const nodeIds = isHeld ? [...new Set([move.from, move.to, ...forwardersOf(definition)])] : [];
  const read = async (nodeId: string): Promise<Reading['held']> =>
    (await deps.agents(await onlineNode(deps, nodeId)).call(service, 'report', {}, quick)).heldRequests;
  return Promise.all(
    nodeIds.map(async (nodeId) => ({ service, nodeId, held: await read(nodeId).catch(() => undefined) })),
  );
}

/** Returns the series of the counts that run now, by nodeId. Never rejects. */
export async function readCountSeries(attempt: Attempt, definition: Definition): Promise<Record<string, string>> {
  const readings = await readCounts(attempt, definition);
  return Object.fromEntries(readings.flatMap(({ nodeId, held }) => (held?.series ? [[nodeId, held.series]] : [])));
}

/** Returns nothing if no proxy has held requests. Never rejects. */
export async function countHeldRequests(
  attempt: Attempt,
  definitions: Definition[],
): Promise<Pick<MoveFigures, 'requests' | 'uncountedOn'>> {
  const readings = (await Promise.all(definitions.map((one) => readCounts(attempt, one)))).flat();
  if (readings.length === 0) return {};
  const { countSeries } = attempt.move;
  const broken = readings.filter(
    ({ service, nodeId, held }) => held?.series === undefined || held.series !== countSeries?.[service]?.[nodeId],
  );
  if (broken.length > 0) return { uncountedOn: [...new Set(broken.map(({ nodeId }) => nodeId))] };
  const sumOf = (figure: 'total' | 'failed'): number => sumBy(readings, ({ held }) => held?.[figure] ?? 0);
  return { requests: { total: sumOf('total'), failed: sumOf('failed') } };
}
