/** An audit log for tests that keeps its entries in memory, or discards them. */
import type { Audit } from '../../src/agent/audit/audit.ts';
import type { AuditEvent } from '../../src/agent/audit/line.ts';

export function auditInMemory(events: AuditEvent[] = []): Audit {
  const keep = (event: AuditEvent): void => void events.push(event);
  return {
    write: async (event) => keep(event),
    note: keep,
    refusal: keep,
    flushRefusals: () => undefined,
    head: async () => null,
    close: async () => undefined,
  };
}
