/** Reports a singleton whose state is unknown, and the end of that. */

import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import type { Condition } from '../../ports/conditions.ts';
import { unknownAdvice } from '../assignments/views.ts';
import type { ServiceView, SingletonView } from '../service-api.ts';

/**
 * Returns the singletons that count as reported after these drafts.
 * @param hasLasted whether the singleton has been unknown for longer than the restart of a daemon takes
 */
export function readSingletons(
  { name: service, singletons = [] }: ServiceView,
  conditions: Condition[],
  before: readonly string[] | undefined,
  hasLasted: (singleton: string) => boolean,
): { unknown: string[] | undefined; drafts: NotificationDraft[] } {
  const reported = before ?? [];
  const found = conditions.flatMap(({ code, values }) => (code === 'service.singleton-unknown' ? values.process : []));
  const unknown = singletons.filter(({ name }) => found.includes(name) && (reported.includes(name) || hasLasted(name)));
  const began = ({ name, nodeId }: SingletonView): NotificationDraft => ({
    type: 'service.singleton-unknown',
    subject: service,
    text: `the state of ${name} of ${service} is unknown: ${nodeId} is offline and may still run it, so no other host starts it. ${unknownAdvice(nodeId)}`,
    data: { service, process: name, nodeId },
  });
  const ended = (name: string): NotificationDraft => {
    const singleton = singletons.find((one) => one.name === name);
    const { nodeId = null, state = 'absent' } = singleton ?? {};
    const now = nodeId === null ? 'it runs on no host' : `it is ${state} on ${nodeId}`;
    return {
      type: 'service.singleton-known',
      subject: service,
      text:
        singleton === undefined
          ? `${service} no longer has the singleton ${name}; an offline host may run it until it returns`
          : `the state of ${name} of ${service} is known again: ${now}`,
      data: { service, process: name, nodeId, state },
    };
  };
  const names = unknown.map(({ name }) => name);
  return {
    unknown: names.length === 0 ? undefined : names,
    drafts: [
      ...unknown.filter(({ name }) => !reported.includes(name)).map(began),
      ...reported.filter((name) => !names.includes(name)).map(ended),
    ],
  };
}
