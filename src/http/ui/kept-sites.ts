/** Caches each user's site while the user has requests open, and for a short time afterwards. */
import type { ServerResponse } from 'node:http';
import { ClusterError } from '../../errors.ts';
import type { Site } from './site.ts';

/** How long a site stays after its last response. */
const restMs = 60_000;
/** The number is limited, because each site has its own connection to the cluster. */
const sitesMost = 64;

export interface OwnSite {
  site: Site;
  close(): void;
}

interface Kept extends OwnSite {
  /** The number of open responses. */
  open: number;
  ending: AbortController;
  rest?: NodeJS.Timeout;
}

export interface KeptSites {
  /** Gets or creates the site for `key`, for one response. Throws ClusterError 'unavailable' if the cache is full. */
  use(key: string, make: () => OwnSite, response: ServerResponse): Site;
  end(key: string): void;
  close(): void;
}

export function createKeptSites(): KeptSites {
  const all = new Map<string, Kept>();
  const end = (key: string): void => {
    const kept = all.get(key);
    if (kept === undefined) return;
    all.delete(key);
    clearTimeout(kept.rest);
    kept.ending.abort();
    kept.close();
  };
  const add = (key: string, make: () => OwnSite): Kept => {
    if (all.size >= sitesMost) {
      throw new ClusterError('unavailable', 'too many users have this page open', {
        next: 'use the page of another voter',
      });
    }
    const kept = { ...make(), open: 0, ending: new AbortController() };
    void kept.site.run(kept.ending.signal);
    all.set(key, kept);
    return kept;
  };
  return {
    use(key, make, response) {
      const kept = all.get(key) ?? add(key, make);
      kept.open += 1;
      clearTimeout(kept.rest);
      response.once('close', () => {
        kept.open -= 1;
        if (kept.open === 0) kept.rest = setTimeout(() => end(key), restMs).unref();
      });
      return kept.site;
    },
    end,
    close: () => [...all.keys()].forEach(end),
  };
}
