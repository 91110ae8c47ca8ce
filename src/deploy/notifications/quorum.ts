/** Reports that a service has lost its quorum, and its return. */
import { shareText } from '../../base/share-text.ts';
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import type { Condition } from '../../ports/conditions.ts';
import { nameSome } from '../model/task-rules.ts';
import type { ServiceView } from '../service-api.ts';

/**
 * Returns whether the loss counts as reported after these drafts.
 * @param hasLasted whether the quorum has been in that state for longer than an election takes
 */
export function readQuorum(
  { name: service, quorum, nodes }: ServiceView,
  conditions: Condition[],
  wasLost: true | undefined,
  hasLasted: (state: 'lost' | 'back') => boolean,
): { isLost: true | undefined; drafts: NotificationDraft[] } {
  if (quorum === undefined) return { isLost: undefined, drafts: [] };
  const { leader, members, up, needed, hasQuorum } = quorum;
  const about = { subject: service, data: { service, leader, members, up, needed } };
  if (wasLost && hasQuorum && hasLasted('back')) {
    const text = `${service} has its quorum again: ${shareText(up, members, 'member is', 'members are')} up`;
    return { isLost: undefined, drafts: [{ type: 'service.quorum-back', ...about, text }] };
  }
  const isLost = conditions.some(({ code }) => code === 'service.quorum-lost');
  if (wasLost || !isLost || !hasLasted('lost')) return { isLost: wasLost, drafts: [] };
  const missing = nameSome(
    nodes.flatMap(({ nodeId, member }) => (member?.up === false ? `${nodeId} (${member.role})` : [])),
  );
  const text = `${service} ${hasQuorum === null ? 'may have' : 'has'} lost its quorum: ${shareText(up, members, 'member is', 'members are')} up, and it needs ${needed}. Missing: ${missing}. Check: claudecluster services show ${service}`;
  return { isLost: true, drafts: [{ type: 'service.quorum-lost', ...about, text }] };
}
