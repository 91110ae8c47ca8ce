/** The part of a heartbeat that says how the rounds of a service are. */
import { shorten } from '../../../base/shorten.ts';
import { type InstanceSummary, reportedSpansMax } from '../../../ports/services.ts';
import { readRoundsState } from '../../../services/rounds/state-file.ts';

/** Never throws. */
export function summariseRounds(base: string): Pick<InstanceSummary, 'rounds'> {
  const state = readRoundsState(base);
  if (state === null) return {};
  const { revision, spans, parts, unchanged, problem } = state;
  const brief = problem && {
    problem: { ...problem, why: shorten(problem.why, 300), next: shorten(problem.next, 300) },
  };
  return {
    rounds: { revision, spans: spans.slice(-reportedSpansMax), parts, ...(unchanged && { unchanged }), ...brief },
  };
}
