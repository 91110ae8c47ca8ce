/**
 * Reads the words of 0.9.0's messages, so that no other code has to. The programs of 0.9.0 report some things only as text, and
 * this file translates those texts to the codes that this release sends beside them. Call it only for a record that
 * lacks its code. The patterns quote 0.9.0, so they never follow a change of our present wording. Pure.
 */

import type { CheckSign, FailureSigns, WhyCode } from '../ports/services.ts';

const firstMatch = <Code>(table: [RegExp, Code][], text: string): Code | undefined =>
  table.find(([pattern]) => pattern.test(text))?.[1];

const whyCodes: [RegExp, WhyCode][] = [
  [/^restarting$/, 'restarting'],
  [/^out of memory/, 'out-of-memory'],
  [/^(killed by SIGKILL|exit code 137)\b/, 'sigkill'],
  [/^exit code 127\b/, 'no-program'],
  [/^(exit code|exited)\b/, 'exit'],
  [/^killed by\b/, 'signal'],
  [/^its data is missing: /, 'missing-data'],
  [/^no port: /, 'port-taken'],
  [/^not started/, 'not-started'],
];

/** For the `why` of a process, a job or a run. */
export const whyCodeOfText = (why: string): WhyCode => firstMatch(whyCodes, why) ?? 'other';

/** For the answer about an `exec` check. */
export function execCodeOfText(failure: string): WhyCode {
  const status = failure.replace(/^the check failed: /, '');
  return status.startsWith('no result within ') ? 'timeout' : whyCodeOfText(status);
}

const causesByHand: [RegExp, string][] = [
  [/^the service was stopped or restarted by hand/, 'by-hand'],
  [/^its data is missing: /, 'missing-data'],
  [/^a package has replaced the running PostgreSQL/, 'replaced-postgres'],
  [/^the host ran out of memory while both releases ran/, 'overlap-memory'],
  [/^the (PostgreSQL|Redis) of \S+ took /, 'database-slow'],
  [/^the (PostgreSQL|Redis) of /, 'database-down'],
];

/** For an excuse with the code 'by-hand'. The problems of a volume have many texts, and are the only other cause. */
export const causeOfByHandText = (seen: string): string => firstMatch(causesByHand, seen) ?? 'volume';

/** For the text of a failed health check or page, or one that quotes it. */
export function checkSignOfText(seen: string): CheckSign {
  const [, status] = /^(?:HTTP )?status (\d+)/.exec(seen) ?? [];
  if (status !== undefined) return { cause: Number(status) };
  if (/^(no response|the check failed: no result) within /.test(seen)) return { cause: 'timeout' };
  const [, port] =
    /(?:nothing listens on port |connection refused on (?:127\.0\.0\.1:|loopback port ))(\d+)/.exec(seen) ?? [];
  if (port === undefined) return {};
  const [, others] = /; \S+ listens on (\d+(?:, \d+)*)/.exec(seen) ?? [];
  return { cause: 'refused', silentPort: { port: Number(port), others: others?.split(', ').map(Number) ?? [] } };
}

/** For the `seen` of a failure in a deployment's record. */
export function signsOfText(seen: string): FailureSigns {
  const { silentPort } = checkSignOfText(seen);
  const [exit] = /\bexit code \d+/.exec(seen) ?? [];
  return { ...(exit !== undefined && { whyCode: whyCodeOfText(exit) }), ...(silentPort && { silentPort }) };
}

/** For the `why` of a move's task. */
export const saysLostPeer = (why: string): boolean => why.startsWith('lost the connection to');

/** For the `setBy` of a secret. */
export const saysRestored = (setBy: string): boolean => setBy.endsWith(', from a snapshot');

/** Whether the `seen` of a usage error is about this field of the request, which its leader does not know. */
export const isUnknownFieldText = (seen: string | undefined, field: string): boolean => seen?.includes(field) === true;

/** The beginning of the line with which `join` reports its wait. `setup` of 0.9.0 looks for it too, so it must stay. */
export const approvalWaitMark = 'waiting for an operator';
