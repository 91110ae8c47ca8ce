/** Estimates the time of a deployment from the bytes to send, and from what the service's last one took. Pure. */
import { sum } from '../../base/sum.ts';
import type { RotationTiming } from '../../ports/deployment.ts';
import { changeOn, type DeployInput, releaseFor } from '../1-gather/input.ts';
import { guessPace, roundsOf, waitsMs, wavesOf } from '../model/pace.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { isUrgent } from './overlap.ts';

/** The bytes that each of these hosts lacks, without the hosts that have the release. */
export function bytesToSend(input: DeployInput, changed: PlannedHost[]): number[] {
  return changed.flatMap(({ nodeId }) => {
    const report = input.reports.get(nodeId);
    const switches = ['deploy', 'rollback', 'start'].includes(input.request.action);
    if (!switches || report?.staged.includes(releaseFor(input, report))) return [];
    return changeOn(input, report)?.missingBytes ?? input.target.settings.sizeBytes;
  });
}

/** @param rotation absent if no other host could take the requests */
export function expectedMsOf(
  input: DeployInput,
  { order, atOnce, jobs = [], overlap }: Pick<DeployPlan, 'order' | 'atOnce' | 'jobs' | 'overlap'>,
  rotation: RotationTiming | undefined,
): number {
  const { request, target, definition, sources } = input;
  const pace = definition?.pace ?? guessPace(target.settings);
  const changed = order.filter(({ does }) => does === 'change');
  const retiring = order.filter(({ does }) => does === 'retire').length;
  const sent = bytesToSend(input, changed);
  const urgent = isUrgent(input);
  const isStaged =
    sent.length > 0 || (!urgent && changed.length > 0 && ['deploy', 'rollback'].includes(request.action));
  const transferMs = sent.length === 0 ? 0 : (1000 * sum(sent)) / sent.length / pace.bytesPerS;
  const stopMs = (rotation?.drainMs ?? 0) + guessPace(target.settings).startMs + pace.restMs;
  const ends = request.action === 'stop' || request.action === 'remove';
  // Processes that start beside the old ones all start together.
  const startsOnce = overlap === true && request.action !== 'start' && changed.length > 0;
  const changeMs = startsOnce ? target.settings.soakMs : pace.startMs + waitsMs(target.settings.soakMs, rotation);
  const waveMs = ends ? stopMs : changeMs + pace.restMs;
  return Math.round(
    (isStaged ? roundsOf(sent.length, sources.length) * (pace.checkMs + transferMs) : 0) +
      (jobs.length > 0 ? pace.jobsMs : 0) +
      (startsOnce ? pace.startMs : 0) +
      wavesOf(changed.length, atOnce, overlap && !urgent) * waveMs +
      retiring * stopMs +
      (changed.length + retiring > 1 || request.options?.canaryShare ? (request.options?.canaryMs ?? 0) : 0),
  );
}
