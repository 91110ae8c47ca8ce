/** Which hosts make rounds, and which of them need a new plan. Pure. */
import { createHash } from 'node:crypto';
import { outdatedPart } from '../../../cluster/control/targets.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { RoundsPlan } from '../../../ports/snapshots.ts';
import { isOnline, summaryOf } from '../../hosts.ts';
import type { Definition } from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import { isReplacingData } from '../restore/state.ts';
import { committedOn, snapshotHostsOf, whyUnsupported } from '../rules.ts';

/** What the plans of all hosts have in common. `keys` are not wrapped for any host yet. */
export type SharedPlan = Pick<RoundsPlan, 'everyMs' | 'days' | 'keys' | 'settings' | 'prune'>;

/** A null `revision` ends the host's rounds. */
export interface PlanChange {
  node: NodeInfo;
  revision: string | null;
}

export const hasRounds = ({ snapshots }: Pick<Definition, 'snapshots'>): boolean =>
  (snapshots?.rounds?.everyMs ?? 0) > 0;

const revisionOn = (node: NodeInfo, service: string): string | undefined => summaryOf(node, service)?.rounds?.revision;
const serialOn = (node: NodeInfo, service: string): number => Number.parseInt(revisionOn(node, service) ?? '', 10) || 0;

/** The `roundsSerial` of a user's new choice. It overrules every plan that a host is known to have. */
export const nextSerial = ({ name, roundsSerial = 0 }: Definition, members: NodeInfo[]): number =>
  Math.max(roundsSerial, ...members.map((node) => serialOn(node, name))) + 1;

/** A recovered store may lack the user's latest choice, and must neither end the rounds nor send them elsewhere. */
const isAhead = ({ name, roundsSerial = 0 }: Definition, node: NodeInfo): boolean =>
  serialOn(node, name) > roundsSerial;

function revisionOf({ roundsSerial = 0 }: Definition, { keys, ...shared }: SharedPlan, { platform }: NodeInfo): string {
  const digest = createHash('sha256').update(JSON.stringify([shared, keys.box, platform]));
  return `${roundsSerial}-${digest.digest('hex').slice(0, 12)}`;
}

/** @param shared null while the service has no rounds */
export function planChanges(definition: Definition, members: NodeInfo[], shared: SharedPlan | null): PlanChange[] {
  const { name, removedAt } = definition;
  // A host ends the rounds of a removed service itself. A restore or a move may still return to the host that has them.
  if (removedAt !== null || isReplacingData(definition)) return [];
  const entitled = new Set(whyUnsupported(definition) === null ? snapshotHostsOf(definition, members) : []);
  return members.flatMap((node): PlanChange[] => {
    if (!isOnline(node) || outdatedPart(node) !== undefined || isAhead(definition, node)) return [];
    const present = revisionOn(node, name);
    if (shared === null || !entitled.has(node) || summaryOf(node, name)?.sealed)
      return present === undefined ? [] : [{ node, revision: null }];
    // The first trial of a host may fail, and leave it without the service.
    if (present === undefined && committedOn(node, name) === undefined) return [];
    const revision = revisionOf(definition, shared, node);
    return revision === present ? [] : [{ node, revision }];
  });
}

/** For `services`. */
export function roundsNotes(definition: Definition, members: NodeInfo[]): string[] {
  const ahead = members.filter((node) => isAhead(definition, node)).map(({ nodeId }) => nodeId);
  if (ahead.length === 0) return [];
  const command = `\`claudecluster snapshots setup ${definition.name} --restore-file FILE\``;
  return [
    `the rounds on ${nameSome(ahead)} continue with newer settings than the store has; confirm yours with ${command}`,
  ];
}
