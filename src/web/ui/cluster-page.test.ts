import { describe, expect, it } from 'vitest';
import { overviewOf } from '../../client/overview.ts';
import { renderMarkup } from '../../client/render/html.ts';
import { fakeRecord, fakeStatus } from '../../client/testing/documents.ts';
import { fakeServiceView } from '../../client/testing/services.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { statusSection } from './cluster-page.ts';

const waiting = { nodeId: null, what: 'an operator to resume', seen: 'canary n2 is healthy', waitedMs: 0, atMostMs: 0 };
const stuck = fakeRecord({ outcome: 'failed', operatorMust: 'the revert stopped at n2: see its log' });
const [first, ...others] = fakeStatus().nodes;
const textOf = (status: ClusterStatus, last: UpdateRecord | null, services: ServiceView[] | Error = []): string =>
  renderMarkup(statusSection(overviewOf(status, services), last));

describe('the list of required actions on the page', () => {
  it('includes an update that waits for an operator', () => {
    const running = fakeRecord({ state: 'running', outcome: null, endedAt: '', waiting });
    const text = textOf(fakeStatus({ update: running }), running);
    expect(text).toContain('is waiting for an operator to resume (canary n2 is healthy)');
    expect(text).not.toContain('No action required');
  });

  it('recognises a wait for an operator by its code, whatever its text', () => {
    const running = fakeRecord({ waiting: { ...waiting, code: 'operator', what: 'approval' } });
    expect(textOf(fakeStatus({ update: running }), running)).toContain('canary n2 is healthy');
  });

  it('includes the action that the last update requires, until the nodes are repaired', () => {
    const unhealthy = { ...first, healthy: false, reasons: ['no quorum'] } as never;
    const text = textOf(fakeStatus({ nodes: [unhealthy, ...others] }), stuck);
    expect(text).toContain('the revert stopped at n2');
    expect(textOf(fakeStatus(), stuck)).toContain('All healthy. No action required');
  });

  const down = fakeServiceView().nodes.map((node) => ({ ...node, healthy: false, state: 'unhealthy' as const }));
  it.each([
    ['shop: unhealthy on n1', [fakeServiceView({ nodes: down })]],
    ['the deployment of shop is paused', [fakeServiceView({ awaits: 'resume' })]],
    ['Cannot list services: n1 is older', new Error('n1 is older')],
  ])('includes what `status` says about services: %s', (wanted, services) => {
    expect(textOf(fakeStatus(), null, services)).toContain(wanted);
    expect(textOf(fakeStatus(), null, services)).not.toContain('No action required');
  });
});
