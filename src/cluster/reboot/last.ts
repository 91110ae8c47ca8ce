/** What the next reboot must know about the last one. The journal writes it when that begins and ends. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Op, Store } from '../../ports/store.ts';
import type { UpdateRecord } from '../update/record.ts';

const schema = z.looseObject({
  updateId: z.string(),
  due: z.string().optional(),
  /** The host that has not returned, with what was healthy on it before. */
  missing: z.looseObject({ nodeId: z.string(), healthy: z.array(z.string()) }).optional(),
});
export type LastReboot = z.infer<typeof schema>;

export const readLastReboot = async (store: Store): Promise<LastReboot | null> =>
  parseOrNull((await store.get(keys.reboots.last))?.value, schema);

export function lastRebootOps({ id, reboot, tasks }: UpdateRecord): Op[] {
  if (reboot === undefined) return [];
  const task = tasks.find(({ phase, failure }) => ['activating', 'trial'].includes(failure?.phase ?? phase));
  const missing = task && { nodeId: task.nodeId, healthy: task.reboot?.healthy ?? [] };
  return [{ put: keys.reboots.last, value: JSON.stringify({ updateId: id, due: reboot.due, missing }) }];
}
