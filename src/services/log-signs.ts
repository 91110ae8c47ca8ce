/**
 * The words by which a host searches a log. journalctl, HAProxy and JavaScript read these patterns alike, and ignore
 * case. They only select lines: start-steps.ts and logged-write.ts judge them.
 */
import type { LogQuery } from './messages.ts';

export const writeSigns = 'read-only file system|readonly database|permission denied|AccessDeniedException|, mkdir ';

export const startSigns = `${writeSigns}|not permitted|invalid argument|cron|command scheduler|\\broot\\b|nonroot|\\b(su|sudo|runuser): |suexec|not implemented|/proc/1/fd/|EADDRNOTAVAIL|assign requested|\\bsnap\\b|migrat|Traceback|s FAIL|psql:|: (command )?not found|ECONNREFUSED|connection refused`;

/** `writeSigns` as a request has them, where a space or a hyphen may be encoded. */
export const quotedSigns = 'only.{1,6}(file|database)|permission.{1,6}denied|AccessDeniedException|mkdir';

/** No client needs to encode a letter, so this may hide a sign. */
export const encodedLetters = '(%|\\\\u00)([46][1-9a-f]|[57][0-9a])';

/** Selects the last `limit` lines that match `pattern`. Only the daemon sends it. */
export type LogSearch = LogQuery & { pattern?: string };
