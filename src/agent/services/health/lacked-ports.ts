/**
 * Finds the further ports of the serving process that a new one beside it has not got (design/traffic.md). The old
 * release may then answer for the new one, so the leader does not trust the new one's checks.
 */

import { openPortsMax } from '../../../ports/conditions.ts';
import { findLackedPorts } from '../../../services/further-ports.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import type { BesideProcess, ServiceHost } from '../../../services/service-host.ts';
import type { DiskFacts } from './instance-status.ts';

export interface PortComparison {
  /** Call it before a check of the process beside counts. Never rejects. */
  update(facts: DiskFacts, hasPassed: boolean): Promise<void>;
  /** It outlasts the process, because the leader asks why that has failed. */
  report(): InstanceReport['lackedPorts'];
}

interface Result {
  updateId: string;
  release: string;
  ports: number[];
  /** The incarnation that has passed a check with all its ports, or ''. */
  proven: string;
}

export function createPortComparison(host: Pick<ServiceHost, 'furtherPorts'>, name: string): PortComparison {
  let result: Result | null = null;

  const compare = async (
    { process: serving, spec, beside }: DiskFacts,
    candidate: BesideProcess,
  ): Promise<number[]> => {
    if (!host.furtherPorts || serving?.state !== 'running' || spec?.network || beside?.spec?.network) return [];
    const held = await host.furtherPorts(name, serving);
    if (held.length === 0) return [];
    return findLackedPorts(held, candidate.state === 'running' ? await host.furtherPorts(name, candidate) : []);
  };

  return {
    async update(facts, hasPassed) {
      const candidate = facts.beside?.process;
      // In any other state, the process has served without the other one, or its switch is decided.
      if (candidate?.slotState !== 'candidate' && candidate?.slotState !== 'canary') {
        result = null;
        return;
      }
      const { updateId, release, incarnation } = candidate;
      const known = result?.updateId === updateId && result.release === release ? result : null;
      // A process that had its ports and then fails has another reason. The old one may open more ports at any time.
      if (known?.ports.length === 0 && (!hasPassed || known.proven === incarnation)) return;
      const ports = await compare(facts, candidate).catch(() => null);
      if (ports === null) return;
      const proven = hasPassed && ports.length === 0 ? incarnation : '';
      result = { updateId, release, ports: ports.slice(0, openPortsMax), proven };
    },
    report() {
      if (result === null || result.ports.length === 0) return undefined;
      return { release: result.release, ports: result.ports };
    },
  };
}
