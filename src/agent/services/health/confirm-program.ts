/**
 * The record of a process says 'running' from before its start until after its exit, on a slow host by seconds. A check
 * that needs no answer from the program passes meanwhile, so the soak could end before the program has run.
 */
import type { ServiceSpec } from '../../../ports/services.ts';
import type { ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { type CheckResult, failedResult } from './checks.ts';
import type { Checks } from './instance-status.ts';

interface CheckedProcess {
  name: string;
  /** Default: `web`. */
  replica?: string;
  /** That of `asOneProcess`. */
  process: ServiceProcess;
  spec: ServiceSpec;
  checks: Checks;
  onTrial: boolean;
}

/**
 * Returns the result that counts. It is null for a check that says nothing, so that the soak waits for the record of the
 * exit, or for the successor of a worker that recycles.
 */
export function confirmProgram(
  host: Pick<ServiceHost, 'isStartingOrEnding'>,
  { name, replica, process, spec, checks, onTrial }: CheckedProcess,
  result: CheckResult | null,
  nowMs: number,
): CheckResult | null {
  if (!result?.passed || process.idle === 'web' || hasAnswered(process, spec)) return result;
  if (checks.wasHealthy && !onTrial) return result;
  if (!host.isStartingOrEnding?.(name, replica)) return result;
  if (!checks.wasHealthy && process.first === undefined) return failedResult('its program has not started yet');
  checks.lastMs = nowMs;
  return null;
}

/** Each check of a slot includes its port. */
const hasAnswered = ({ slot }: ServiceProcess, { health }: ServiceSpec): boolean =>
  slot !== undefined || health.kind === 'http' || health.kind === 'tcp';
