/**
 * Hears when a service logs the words of a denied write. One journalctl follows the journal for all services
 * (claudecluster-log-signs@.service), so the daemon does no work for any other line. It gets no text of a line.
 */
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { fieldsOf } from '../../base/strict-fields.ts';
import type { Clock } from '../../ports/clock.ts';
import { textOf } from '../../systemd/journal.ts';

/** The pause after the connection has closed or failed. */
const retryMs = 30_000;
/** Any program can choose its identifier. */
const writersMax = 10_000;

/**
 * The function connects if necessary, and returns the time of the latest sign of a service or of its adopted unit: on the
 * wall clock, in ms, or 0. It never throws.
 */
export function createSignFollower(
  socketPath: string,
  clock: Pick<Clock, 'nowMs'>,
): (service: string, unit?: string) => number {
  const latest = new Map<string, number>();
  let connectAtMs = 0;

  const hear = (line: string): void => {
    const fields = fieldsOf(line) ?? {};
    const unit = textOf(fields._SYSTEMD_UNIT);
    const ofUnit = /^claudecluster-.*@([^:]+)\.service$/.exec(unit)?.[1];
    // The journal records no unit for a process that exits right after it writes.
    const ofIdentifier = /^ccs-([^/]+)/.exec(textOf(fields.SYSLOG_IDENTIFIER))?.[1];
    if (latest.size >= writersMax) latest.clear();
    latest.set(ofUnit ?? ofIdentifier ?? unit, Math.floor(Number(fields.__REALTIME_TIMESTAMP) / 1_000) || 0);
  };
  const follow = (): void => {
    connectAtMs = Number.POSITIVE_INFINITY;
    const socket = connect(socketPath).unref();
    socket.on('close', () => {
      connectAtMs = clock.nowMs() + retryMs;
    });
    createInterface(socket)
      .on('line', hear)
      .on('error', () => socket.destroy());
  };

  return (service, unit) => {
    if (clock.nowMs() >= connectAtMs) follow();
    return Math.max(latest.get(service) ?? 0, (unit && latest.get(unit)) || 0);
  };
}
