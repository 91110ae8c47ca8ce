/** Validates the requests of api.ts, and describes them for the audit log. Every client loads this file. */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import type { When } from '../../ports/moments.ts';
import type { SealedSecret } from '../../ports/services.ts';
import { runIdSchema, serviceNameSchema } from '../../services/messages.ts';
import { isWhen } from '../../services/rounds/sources-format.ts';
import { isSealedSecret } from '../../services/secrets/format.ts';
import { roundLimits, type SnapshotAction, type SnapshotRequest } from './api.ts';

const access = z
  .object({
    // Every role sees it, so a URL has no user or password.
    repository: z
      .string()
      .max(1_000)
      .regex(/^(s3:[^\s@\p{Cc}]+|\/\P{Cc}*)$/u, 's3:URL without keys, or an absolute path'),
    keys: z.custom<SealedSecret>(isSealedSecret, 'encrypted keys'),
  })
  .exactOptional();
const id = runIdSchema;
const nodeId = z.string().min(1).max(200);
const snapshot = z.string().regex(/^[0-9a-f]{1,64}$/, "the hex digits of a snapshot's id");
const count = z.int().min(0).max(10_000).exactOptional();
const keep = z.strictObject({ daily: count, weekly: count, monthly: count, days: count });
const rounds = z.strictObject({
  everyMs: z.literal(0).or(z.int().min(roundLimits.leastMs).max(roundLimits.mostMs)).exactOptional(),
  days: z.int().min(1).max(roundLimits.mostDays).exactOptional(),
});
const flag = z.literal(true).exactOptional();
const when = z.custom<When>(isWhen, 'a moment');
const choice = {
  access,
  when: when.exactOptional(),
  copyOf: serviceNameSchema.exactOptional(),
  isRename: flag,
  skipFailed: flag,
  postgresMajor: z.int().min(1).max(99).exactOptional(),
  noStart: flag,
};
const moveChoice = { to: nodeId, acceptDowntime: flag, acceptLoss: flag };

/** An unknown field is refused, because the caller relies on its effect. */
const request = <Action extends SnapshotAction, Shape extends z.ZodRawShape>(action: Action, shape: Shape) =>
  z.strictObject({ action: z.literal(action), service: serviceNameSchema, by: z.string(), ...shape });

export const snapshotRequestSchema: z.ZodType<SnapshotRequest> = z.discriminatedUnion('action', [
  request('setup', {
    access,
    at: z.string().max(200).exactOptional(),
    keep: keep.exactOptional(),
    rounds: rounds.exactOptional(),
    dryRun: flag,
  }),
  request('off', {}),
  request('list', { access, nodeId: nodeId.exactOptional() }),
  request('save', { id, nodeId: nodeId.exactOptional() }),
  request('test', { id, nodeId: nodeId.exactOptional() }),
  request('task', { id, nodeId }),
  request('runAt', { id, nodeId, when, outside: flag }),
  request('planRestore', { ...choice, snapshot: snapshot.exactOptional(), nodeId: nodeId.exactOptional() }),
  request('restore', { ...choice, snapshot, id, nodeId }),
  request('planUndo', { data: id.exactOptional(), noStart: flag }),
  request('undo', { id, data: id.exactOptional(), noStart: flag }),
  request('restoreStatus', {}),
  request('discard', { only: z.array(id).max(1_000).exactOptional() }),
  request('discardDatabase', { id }),
  request('resume', { acceptLoss: flag }),
  request('replacedData', {}),
  request('planMove', moveChoice),
  request('move', { ...moveChoice, id }),
  request('moveStatus', {}),
  request('abortMove', {}),
]);

const readOnly: readonly SnapshotAction[] = [
  'list',
  'task',
  'planRestore',
  'planUndo',
  'restoreStatus',
  'replacedData',
  'planMove',
  'moveStatus',
];
/** A restore or a move may have filled the disk of the audit log, and these are the way out. */
const waysOut: readonly SnapshotAction[] = ['discard', 'discardDatabase', 'undo', 'abortMove'];

const wordsOfActions: Partial<Record<SnapshotAction, string>> = {
  move: 'move',
  abortMove: 'abort the move',
  discardDatabase: 'delete a database after the removal',
  runAt: 'make a copy for run',
};

function whenText(when: When): string {
  if (when.kind === 'latest') return 'at the latest moment';
  return when.kind === 'time' ? `at ${when.at}` : `at ${when.ageMs / 1000}s ago`;
}

/** Returns null for a request that changes nothing. */
export function describeSnapshotRequest({ json }: { json: string }): { what: string; stopsOrRollsBack?: true } | null {
  const parsed = parseAs(json, snapshotRequestSchema);
  if ('problem' in parsed) return { what: 'invalid snapshot request' };
  const { value } = parsed;
  if (readOnly.includes(value.action) || 'dryRun' in value) return null;
  const words = [
    `service ${value.service}: ${wordsOfActions[value.action] ?? `snapshots ${value.action}`}`,
    value.action === 'discardDatabase' && `(${value.id.slice(0, 8)})`,
    'to' in value && `to ${value.to}`,
    'acceptDowntime' in value && 'accepting downtime',
    'acceptLoss' in value && 'accepting the loss of data',
    'snapshot' in value && value.snapshot?.slice(0, 8),
    'when' in value && value.when && whenText(value.when),
    'copyOf' in value && `as ${value.isRename ? 'the new name' : 'a copy'} of ${value.copyOf}`,
    'skipFailed' in value && 'without failed objects',
    'postgresMajor' in value && `into PostgreSQL ${value.postgresMajor}`,
    'noStart' in value && 'without a start',
    'nodeId' in value && `on ${value.nodeId}`,
    'access' in value && `with ${value.access?.repository}`,
    'at' in value && `at "${value.at}"`,
    'keep' in value && `keeping ${JSON.stringify(value.keep)}`,
    'rounds' in value && `with rounds ${JSON.stringify(value.rounds)}`,
  ];
  const what = `${words.filter(Boolean).join(' ')}, by ${value.by || 'unknown'}`;
  return { what, ...(waysOut.includes(value.action) && { stopsOrRollsBack: true }) };
}
