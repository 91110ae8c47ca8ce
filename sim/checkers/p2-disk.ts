/** P2: `dist` points to a complete release whenever power fails. P7: a node never switches to a damaged release. */
import { damaged } from '../world/release-trees.ts';
import type { Checker, Host, World } from '../world/types.ts';

export function checkDisk(world: World): Checker {
  const checkDistLink = (host: Host, view: 'entries' | 'durable', what: string): void => {
    const dist = host.disk.root[view].get('dist');
    if (dist?.kind !== 'link') {
      world.violate('P2', `${host.id}: ${view}: dist is ${dist?.kind ?? 'missing'} after ${what}`);
      return;
    }
    const hash = dist.target.slice('releases/'.length);
    const wrong = damaged(host, hash, view);
    // A release damaged by a fault is still complete; the P7 checker covers it.
    if (wrong !== null && !(host.rotten.has(hash) && wrong !== 'missing'))
      world.violate('P2', `${host.id}: ${view}: dist points to ${dist.target.slice(0, 16)}, ${wrong}, after ${what}`);
  };
  return {
    diskChanged(host, change, path) {
      // Only what can concern dist or a release.
      if (path.startsWith('/data') || path.startsWith('/run') || path.startsWith('/log') || path.includes('/.')) return;
      checkDistLink(host, 'entries', `${change} ${path}`);
      checkDistLink(host, 'durable', `${change} ${path}`);
    },
  };
}
