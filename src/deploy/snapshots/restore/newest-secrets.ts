/** A service that gets secrets from a repository gets the newest ones, whatever the time of its data. */
import { outdatedPart } from '../../../cluster/control/targets.ts';
import type {
  ReceiverNames,
  SecretsSource,
  SnapshotContents,
  SnapshotInfo,
  SnapshotOrder,
} from '../../../ports/snapshots.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { nameSome } from '../../model/task-rules.ts';
import type { TaskHost } from '../keys.ts';
import { policyOf } from '../pruning.ts';
import { runTask, TaskError } from '../tasks.ts';
import { hasMovedInto } from './choose.ts';
import { type Listing, secondOf } from './moment.ts';
import { lastSaveAfter } from './saves.ts';

/** A later snapshot or round than the restored one. */
export type LaterSecrets = { at: string } & (
  | { kind: 'read'; source: SecretsSource; changed: string[] }
  | { kind: 'unread'; why: string }
);

export const secretsSourceOf = (later: LaterSecrets | undefined): SecretsSource | undefined =>
  later?.kind === 'read' ? later.source : undefined;

const awaited = { timeoutMs: 120_000 };

/** Returns `contents` with the newest names of secrets and settings of snapshots. Throws ClusterError if a retry may help. */
export async function withNewestSecrets(
  deps: GatherDeps,
  host: TaskHost,
  order: Pick<SnapshotOrder, 'keys' | 'cluster' | 'nodeId' | 'of'>,
  { listing, snapshot, contents }: { listing: Listing; snapshot: SnapshotInfo; contents: SnapshotContents },
): Promise<{ contents: SnapshotContents; laterSecrets?: LaterSecrets }> {
  const last = lastSaveAfter(listing, snapshot);
  if (last.id === snapshot.id) return { contents };
  const unread = (why: string) => ({ contents, laterSecrets: { kind: 'unread', at: last.at, why } as const });
  // A host of 0.9.0 refuses the task.
  if (outdatedPart(host.node) !== undefined) return unread(`${host.node.nodeId} needs \`claudecluster setup\``);
  const task = { ...order, does: 'compare-secrets', snapshot: snapshot.id, later: last.id } as const;
  const compared = await runTask(deps, host, deps.clock.randomId(8), task, awaited).catch((thrown: unknown) => {
    // A damaged later snapshot must not keep an intact one from its restore.
    if (thrown instanceof TaskError) return thrown;
    throw thrown;
  });
  if (compared instanceof TaskError) return unread(compared.message);

  const { secrets, variables, settings: later } = compared.contents;
  // Each host of a service has its own environment file.
  const withEnvironment =
    last.cluster !== snapshot.cluster ||
    last.nodeId === snapshot.nodeId ||
    hasMovedInto(last, snapshot, later.moves ?? []);
  const changed = [...new Set([...compared.secrets, ...(withEnvironment ? compared.variables : [])])];
  const settings = { ...contents.settings, ...policyOf(later), ...(later.receivers && { receivers: later.receivers }) };
  return {
    contents: { ...contents, secrets, settings, ...(withEnvironment && { variables }) },
    laterSecrets: { kind: 'read', at: last.at, source: { id: last.id, withEnvironment }, changed },
  };
}

/** Pure. */
export function laterSecretsNotes(later: LaterSecrets | undefined, snapshot: SnapshotInfo): string[] {
  if (later === undefined) return [];
  const newest = `the newest secrets, of ${secondOf(later.at)} UTC`;
  if (later.kind === 'unread') return [`it cannot read ${newest}, so a replaced one may return: ${later.why}`];
  if (later.changed.length === 0) return [];
  const names = `${nameSome(later.changed, 20)} ${later.changed.length === 1 ? 'has' : 'have'}`;
  const dump = `\`restic dump ${snapshot.id.slice(0, 8)} /meta/secrets.json\``;
  return [`it takes ${newest}. ${names} changed since the restored data; ${dump} prints the earlier values`];
}

/** `saved` are those of the old cluster. Pure. */
export function missingReceiverNotes(saved: ReceiverNames | undefined, own: ReceiverNames): string[] {
  const kinds = [
    { kind: 'webhooks', noun: 'webhook', flag: '' },
    { kind: 'pings', noun: 'ping', flag: ' --ping' },
  ] as const;
  return kinds.flatMap(({ kind, noun, flag }) => {
    const missing = saved?.[kind].filter((name) => !own[kind].includes(name)) ?? [];
    if (missing.length === 0) return [];
    const command = `\`claudecluster notify add ${missing[0]} URL${flag}\``;
    return `this cluster lacks the ${missing.length === 1 ? noun : kind} ${nameSome(missing, 20)} of the old one: ${command}`;
  });
}
