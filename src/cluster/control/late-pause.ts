/** A pause holds only between nodes, because a trial has a deadline that nothing extends (P3). Pure. */
import { ClusterError } from '../../errors.ts';
import { isOpen, type Rollout } from '../../rollout/record.ts';

/** Returns null if a pause would hold a node back. A reboot can pause until its host goes down. */
export function refuseLatePause({ id, kind, state, requested, tasks }: Rollout): ClusterError | null {
  const refused = (seen: string, next: string): ClusterError =>
    new ClusterError('refused', `${id} cannot be paused`, { seen, next });
  if (kind === 'reboot') return null;
  if (state === 'stopping' || requested === 'abort')
    return refused('it is stopping', `\`claudecluster updates watch ${id}\``);
  if (tasks.some(isOpen)) return null;
  return refused(
    'its last host has begun, and a trial cannot wait',
    `let it finish, or stop it before the commit with \`claudecluster updates abort ${id}\``,
  );
}
