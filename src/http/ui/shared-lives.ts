/**
 * One look at the cluster for all who may see the same, asked for with the certificate of one of them. Each of them the leader has
 * judged when he opened the page, and this node does so at every look.
 */
import type { Control } from '../../cluster/control/control-api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { createLive, type Live, type LiveControl } from './live.ts';

export interface SharedLives {
  /** @param role alone determines what the user may see */
  join(role: string, control: Control): { live: Live; leave(): void };
}

interface Group {
  live: Live;
  members: Set<Control>;
  ending: AbortController;
}

export function createSharedLives(clock: Clock): SharedLives {
  const groups = new Map<string, Group>();
  const begin = (): Group => {
    const members = new Set<Control>();
    const ending = new AbortController();
    const live = createLive({ control: asked(members) }, clock);
    void live.run(ending.signal);
    return { live, members, ending };
  };
  return {
    join(role, control) {
      const group = groups.get(role) ?? begin();
      groups.set(role, group);
      group.members.add(control);
      const leave = (): void => {
        group.members.delete(control);
        if (group.members.size > 0) return;
        group.ending.abort();
        if (groups.get(role) === group) groups.delete(role);
      };
      return { live: group.live, leave };
    },
  };
}

/** Sends each request as the first user that the cluster still accepts. */
function asked(members: Set<Control>): LiveControl {
  const ask = async <T>(question: (control: Control) => Promise<T>): Promise<T> => {
    for (const one of members) {
      try {
        return await question(one);
      } catch (thrown) {
        if (asClusterError(thrown).code !== 'denied') throw thrown;
        members.delete(one);
      }
    }
    throw new ClusterError('denied', 'the cluster denied all users of this page');
  };
  return {
    status: () => ask((one) => one.status()),
    listNotices: (limit) => ask((one) => one.listNotices(limit)),
    listUpdates: (limit) => ask((one) => one.listUpdates(limit)),
    listReleases: () => ask((one) => one.listReleases()),
    getUpdate: (id) => ask((one) => one.getUpdate(id)),
    async *watch(id, after, signal) {
      const [first] = members;
      if (first !== undefined) yield* first.watch(id, after, signal);
    },
  };
}
