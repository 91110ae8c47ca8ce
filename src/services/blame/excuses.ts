/**
 * Translates between facts and the verdicts that hosts of 0.9.0 reach themselves, in `excuse`, `overload` and
 * `crashExcuse`. Its guard and its daemon write them, and its daemon and its leader read them. Pure.
 */

import { excuseCodes } from '../../ports/services.ts';
import type { FailureFacts } from '../messages/failure-facts.ts';
import type { ExternalCause, InstanceReport, ServiceRollback } from '../messages.ts';
import { causeOfByHandText, checkSignOfText, signsOfText } from '../previous-texts.ts';
import { findExcuse, type Verdict } from './causes.ts';
import { type Ending, findOverload } from './evidence.ts';

/** Returns the facts that stand for an `excuse` of 0.9.0. */
function factsOfExcuse(excuse: ExternalCause | null): FailureFacts {
  if (excuse === null) return {};
  const { code, seen, next } = excuse;
  const cause = code === 'by-hand' ? causeOfByHandText(seen) : code;
  return { excusedAs: { cause, seen, next } };
}

/** Returns the facts in a guard's record. */
export function guardFactsOf({ facts, excuse, lastCheck, why, cause, exitCode }: ServiceRollback): FailureFacts {
  if (facts !== undefined) return facts;
  // The exit of any other process than `web` is only in the reason.
  const exit = cause === 'boots' && exitCode !== null ? `exit code ${exitCode}` : why;
  return { ...factsOfExcuse(excuse), failedCheck: checkSignOfText(lastCheck), lastExit: signsOfText(exit).whyCode };
}

/** Returns the facts that stand for a `crashExcuse`, which has only a text. */
export const factsOfCrashExcuse = (seen: string | undefined): FailureFacts =>
  seen === undefined ? {} : { excusedAs: { cause: 'external', seen, next: '' } };

/** Returns what a host says about a failure. A daemon of 0.9.0 passes on the facts of a newer guard, and adds its verdict. */
export function hostEvidenceOf(failure: ServiceRollback): Ending & FailureFacts {
  const { facts, excuse, overload } = failure;
  if (facts?.surroundings !== undefined) return { ...failure, ...facts };
  return {
    ...failure,
    ...guardFactsOf(failure),
    ...factsOfExcuse(excuse),
    ...(overload && { overloadedAs: overload }),
  };
}

/** Returns the facts of the open trial in a report. */
export const factsOfTrial = ({ trialFacts, excuse }: InstanceReport): FailureFacts =>
  trialFacts ?? factsOfExcuse(excuse);

/** Returns the facts of a recent crash in a report. */
export const factsOfCrash = ({ crashFacts, crashExcuse }: InstanceReport): FailureFacts =>
  crashFacts ?? factsOfCrashExcuse(crashExcuse);

function excuseOf(verdict: Verdict | null): ExternalCause | null {
  if (verdict === null) return null;
  const { cause, seen, next = 'deploy again' } = verdict;
  return { code: excuseCodes.find((code) => code === cause) ?? 'by-hand', seen, next };
}

/** Returns the failure with the verdict that 0.9.0 expects. That leader weighs `damage` and `held` itself. */
export function withExcuse<Failure extends Omit<ServiceRollback, 'excuse'>>(
  service: string,
  failure: Failure,
): Failure & Pick<ServiceRollback, 'excuse'> {
  const { cause, exitCode, signal, logTail, outOfMemory, facts = {} } = failure;
  const ending = { cause, exitCode, signal, logTail, ...(outOfMemory && { outOfMemory }) };
  const excuse = excuseOf(findExcuse(service, { ...ending, ...facts }));
  const overload = excuse === null && findOverload(facts);
  return { ...failure, excuse, ...(overload && { overload }) };
}

export type ReportedFacts = Pick<InstanceReport, 'trialFacts' | 'crashFacts' | 'lastRollback' | 'lastBeside'>;

/** Returns these fields of a report with the verdicts that a leader of 0.9.0 expects. */
export function withExcuses(
  service: string,
  { trialFacts, crashFacts, lastRollback, lastBeside }: ReportedFacts,
): ReportedFacts & Pick<InstanceReport, 'excuse' | 'crashExcuse'> {
  const judged = (failure: ServiceRollback): ServiceRollback =>
    failure.facts ? withExcuse(service, failure) : failure;
  const crashExcuse = crashFacts && findExcuse(service, { ...crashFacts, watch: {} })?.seen;
  return {
    ...(trialFacts && { trialFacts }),
    excuse: trialFacts === undefined ? null : excuseOf(findExcuse(service, trialFacts)),
    ...(crashFacts && { crashFacts }),
    ...(crashExcuse !== undefined && { crashExcuse }),
    lastRollback: lastRollback && judged(lastRollback),
    ...(lastBeside && { lastBeside: judged(lastBeside) }),
  };
}
