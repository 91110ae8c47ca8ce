/** What a probe returns. */
import type { CheckOutcome } from '../../src/agent/services/probe.ts';

export const passed: CheckOutcome = { seen: '' };
export const refused: CheckOutcome = { seen: 'connection refused', cause: 'refused' };
export const noResponse: CheckOutcome = { seen: 'no response within 5s', cause: 'timeout' };

export function httpStatus(status: number, host?: string): CheckOutcome {
  return { seen: `HTTP status ${status}${host === undefined ? '' : ` for Host ${host}`}`, cause: status };
}
