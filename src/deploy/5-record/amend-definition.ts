/** Changes a definition outside a deployment, in one transaction with the notification about that. */

import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { append, readState } from '../../cluster/notifications/outbox.ts';
import { ClusterError } from '../../errors.ts';
import type { Op } from '../../ports/store.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { withEndedChange } from '../model/data-changes.ts';
import { type Definition, definitionOp, readDefinition, unlessRemoved } from '../model/definition.ts';

export interface Amendment {
  definition: Definition;
  notification?: NotificationDraft;
  ops?: Op[];
}

const maxAttempts = 10;

/**
 * Applies `amend` again if another write came first. It returns null to change nothing, and is not called for a service
 * that does not exist. Throws ClusterError 'stale-epoch' or 'unavailable'.
 */
export function amendDefinition(
  deps: GatherDeps,
  service: string,
  epoch: number,
  amend: (definition: Definition) => Amendment | null,
): Promise<void> {
  return amendDefinitions(deps, [service], epoch, ([stored]) => {
    const amendment = stored && amend(stored);
    return amendment ? { ...amendment, definitions: [amendment.definition] } : null;
  });
}

/** The same for the record of data that outlives a removal, so `amend` is also called for a tombstone. */
export function amendLeftovers(
  deps: GatherDeps,
  service: string,
  epoch: number,
  amend: (definition: Definition) => Definition | null,
): Promise<void> {
  return amendStored(deps, [service], epoch, ([stored]) => {
    const definition = stored && amend(stored);
    return definition ? { definitions: [definition] } : null;
  });
}

type AmendAll = (definitions: Definition[]) => (Omit<Amendment, 'definition'> & { definitions: Definition[] }) | null;

/** Like `amendDefinition`, for several services in one transaction. `amend` is called only if all of them exist. */
export function amendDefinitions(deps: GatherDeps, services: string[], epoch: number, amend: AmendAll): Promise<void> {
  return amendStored(deps, services, epoch, (stored) => (stored.every(unlessRemoved) ? amend(stored) : null));
}

async function amendStored(
  { store, clock, logger, journalOf }: GatherDeps,
  services: string[],
  epoch: number,
  amend: AmendAll,
): Promise<void> {
  const [service = ''] = services;
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const stored = [];
    for (const name of services) stored.push(await readDefinition(store, name));
    const existing = stored.flatMap(({ definition }) => definition ?? []);
    const amendment = existing.length === services.length ? amend(existing) : null;
    if (amendment === null) return;
    const { notification, ops = [] } = amendment;
    const compares = [await journalOf(service).fence(epoch), ...stored.map(({ unchanged }) => unchanged)];
    const definitions = amendment.definitions.map((one, at) =>
      withEndedChange(existing[at] ?? null, one, clock.wallIso()),
    );
    const write = { compares, ops: [...definitions.map(definitionOp), ...ops] };
    // A cluster has no outbox in its first seconds.
    const outbox = notification && (await readState(store));
    const written = outbox
      ? await append(store, outbox, outbox.state, [notification], clock.wallIso(), write)
      : await store.txn(compares, write.ops);
    if (!written) continue;
    if (notification) logger.info({ notice: notification.type, ...notification.data }, notification.text);
    return;
  }
  throw new ClusterError('unavailable', `${service} keeps changing`, { next: 'try again in a few seconds' });
}
