import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { currentTask } from '../../rollout/record.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };

/** Returns the deployment after h1 has rolled its trial back, and whether it has asked to share that host. */
async function failOnTrial(world: World, sharedWith?: string[]): Promise<[UpdateRecord, boolean]> {
  let hasAsked = false;
  intercept(world, 'h1', 'hold', (request) => (hasAsked ||= 'sharesHost' in (request as object)));
  const host = world.host('h1');
  host.verdict = sharedWith ? { facts: { sharedWith } } : {};
  const begun = await world.control.start(world.upload('2', site));
  const record = await world.until(begun, (now) => currentTask(now, 'h1').phase === 'trial');
  host.failRequests('shop');
  return [await world.until(record), hasAsked];
}

describe('a release that fails in a shared trial', () => {
  it('is not blocked, runs alone in its next deployment, and is blocked if it fails there', async () => {
    const world = await runningShop(site);
    const [shared, hasAskedFirst] = await failOnTrial(world, ['blog']);
    expect([shared.outcome, shared.deployment?.blocked, hasAskedFirst]).toEqual(['rolled-back', undefined, true]);
    const text = deployResultLines(shared).map((row) => paint(row, false));
    expect(text.join('\n')).toMatch(
      /\(trial shared with blog\).*2 is not blocked, because its trial shared h1.*again: that trial runs alone/s,
    );

    const [alone, hasAskedAgain] = await failOnTrial(world);
    expect([alone.deployment?.blocked, hasAskedAgain]).toEqual([true, false]);
    expect((await world.deploy('3', site)).deployment?.sharesHosts).toBe(true);
  });
});

describe('a deployment shares no host', () => {
  it('while a node of 0.9.0 could become the leader', async () => {
    const world = await runningShop(site);
    world.host('h3').info = { protocol: { min: 7, max: 8 } };
    expect((await world.deploy('2', site)).deployment?.sharesHosts).toBeUndefined();
  });

  it('if it restarts in place', async () => {
    const world = await runningShop(site);
    expect((await world.deploy('2', { ...site, overlap: false })).deployment?.sharesHosts).toBeUndefined();
  });
});
