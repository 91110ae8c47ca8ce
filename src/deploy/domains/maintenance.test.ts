import { describe, expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';
import type { Site } from '../../ports/proxy.ts';

const site = { v: 2 as const, domain: ['shop.test'] };
const turn = (world: World, on: boolean, message?: string) =>
  world.control.changeMaintenance({ service: 'shop', on, by: 'ann', ...(message !== undefined && { message }) });

/** `pages` returns the message that each host got last, or '-' without maintenance. */
async function servedShop(): Promise<{ world: World; pages(): string }> {
  const world = await runningShop(site);
  const sites = new Map<string, Site>();
  for (const [nodeId, host] of world.hosts) {
    const commands = host.commands.bind(host);
    host.commands = (service) => ({
      ...commands(service),
      site(request) {
        sites.set(nodeId, request.site);
        return commands(service).site(request);
      },
    });
  }
  return {
    world,
    pages: () => [...world.hosts.keys()].map((id) => sites.get(id)?.maintenance?.message ?? '-').join(' '),
  };
}

describe('maintenance', () => {
  it('has reached the proxies when the call returns, and an offline host when that is back', async () => {
    const { world, pages } = await servedShop();
    world.host('h3').online = false;
    expect(await turn(world, true, 'soon')).toMatchObject({ applied: ['h1', 'h2'], pending: ['h3'] });
    expect(pages()).toBe('soon soon -');
    world.host('h3').online = true;
    await world.clock.pass(10_000);
    expect(pages()).toBe('soon soon soon');
    expect(await turn(world, false)).toMatchObject({ maintenance: null, pending: [] });
    expect(pages()).toBe('- - -');
  });

  it('survives a deployment, a new leader and a repeated `on`, and takes a new message', async () => {
    const { world, pages } = await servedShop();
    await turn(world, true, 'soon');
    world.elect('h2', 2);
    expect((await world.deploy('2', site)).outcome).toBe('committed');
    await turn(world, true);
    expect([pages(), (await world.control.show('shop')).maintenance?.by]).toEqual(['soon soon soon', 'ann']);
    await turn(world, true, 'later');
    expect(pages()).toBe('later later later');
  });

  it('ends with the last domain, and is refused without one', async () => {
    const { world } = await servedShop();
    await turn(world, true);
    await world.deploy('2');
    expect((await world.control.show('shop')).maintenance).toBeUndefined();
    await expect(turn(world, true)).rejects.toMatchObject({ code: 'refused' });
    expect(await turn(world, false)).toMatchObject({ maintenance: null });
    const unknown = world.control.changeMaintenance({ service: 'blog', on: true, by: '' });
    await expect(unknown).rejects.toMatchObject({ code: 'not-found' });
  });
});
