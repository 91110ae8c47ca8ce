import { describe, expect, it } from 'vitest';
import { renderMarkup } from '../../client/render/html.ts';
import { fakeRecord, fakeStatus } from '../../client/testing/documents.ts';
import { statusSection } from './cluster-page.ts';

const waiting = { nodeId: null, what: 'an operator to resume', seen: 'canary n2 is healthy', waitedMs: 0, atMostMs: 0 };
const stuck = fakeRecord({ outcome: 'failed', operatorMust: 'the revert stopped at n2: see its log' });
const [first, ...others] = fakeStatus().nodes;

describe('the list of required actions on the page', () => {
  it('includes an update that waits for an operator', () => {
    const running = fakeRecord({ state: 'running', outcome: null, endedAt: '', waiting });
    const text = renderMarkup(statusSection(fakeStatus({ update: running }), running));
    expect(text).toContain('is waiting for an operator to resume (canary n2 is healthy)');
    expect(text).not.toContain('No action required');
  });

  it('recognises a wait for an operator by its code, whatever its text', () => {
    const running = fakeRecord({ waiting: { ...waiting, code: 'operator', what: 'approval' } });
    expect(renderMarkup(statusSection(fakeStatus({ update: running }), running))).toContain('canary n2 is healthy');
  });

  it('includes the action that the last update requires, until the nodes are repaired', () => {
    const unhealthy = { ...first, healthy: false, reasons: ['no quorum'] } as never;
    const text = renderMarkup(statusSection(fakeStatus({ nodes: [unhealthy, ...others] }), stuck));
    expect(text).toContain('the revert stopped at n2');
    expect(renderMarkup(statusSection(fakeStatus(), stuck))).toContain('All healthy. No action required');
  });
});
