/** Sends numbered writes to a site inside a fleet's network, and remembers which ones were acknowledged. */
import type { Site } from './domains.ts';
import type { Fleet } from './fleet.ts';
import { withClient } from './traffic.ts';

export interface Writer {
  /** They get the requests in turn. */
  addresses: string[];
  site: Site;
  /** Of each POST. Its id replaces "ID" in both. */
  path: string;
  form?: string;
  /** Default 250. */
  everyMs?: number;
}

export interface Writes {
  /** The ids. */
  acknowledged: string[];
  /** With time and reason. */
  failures: string[];
  /** The longest wait for an acknowledgement. */
  longestMs: number;
  /** The longest time between two acknowledgements. */
  longestGapMs: number;
}

export const underWrites = (fleet: Fleet, writer: Writer, work: () => Promise<unknown>): Promise<Writes> =>
  withClient(fleet, new URL('writer-main.js', import.meta.url), writer, work);
