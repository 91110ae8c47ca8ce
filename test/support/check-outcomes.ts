/** What a probe returns. */
import { type CheckOutcome, failedCheck, passedCheck } from '../../src/agent/services/health/probe.ts';

export const passed: CheckOutcome = passedCheck;
export const refused: CheckOutcome = failedCheck('connection refused', 'refused');
export const noResponse: CheckOutcome = failedCheck('no response within 5s', 'timeout');

export function httpStatus(status: number, host?: string): CheckOutcome {
  return failedCheck(`HTTP status ${status}${host === undefined ? '' : ` for Host ${host}`}`, status);
}
