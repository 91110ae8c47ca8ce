/** The pages that a host requests from a new release before any visitor does. Programs read these names. */

/** A deployment asks for the pages that the manifest lists, and with 'all' also for `/`. */
export const smokeScopes = ['all', 'listed'] as const;
export type SmokeScope = (typeof smokeScopes)[number];

/** 'due': the new process has not passed a health check yet. */
export const smokeStates = ['due', 'running', 'passed', 'failed'] as const;
export type SmokeState = (typeof smokeStates)[number];

export interface SmokeFailure {
  page: string;
  /** The manifest lists the page. */
  listed: boolean;
  attempts: number;
  /** What the last attempt got, such as "status 500". It quotes nothing else of the response. */
  got: string;
  /** The same for the old process, or '' if there was none. */
  gotBefore: string;
}
