import { describe, expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { type ChangeMembersDeps, changeMembers } from './change-members.ts';

/** w1 is a worker, and w9 was removed earlier. @param people users with a recorded certificate */
async function withPeople(...people: string[]) {
  const world = cluster();
  for (const [at, name] of people.entries()) {
    const note = JSON.stringify({ name, until: '2099-01-01T00:00:00Z', of: '' });
    await world.deps.store.put(keys.certificate(`${at}`.repeat(64)), note);
  }
  return world;
}

function cluster() {
  const { store, held } = memoryStore({ [keys.member('w1')]: '{"nodeId":"w1","role":"worker"}' });
  const deps = {
    store,
    clock: steppedClock(),
    certificateLifeMs: 86_400_000,
    logger: { warn: () => undefined, info: () => undefined },
    membership: { getAllNodes: async () => [{ nodeId: 'w1', status: 'offline' }] },
    admin: { members: async () => [] },
  } as unknown as ChangeMembersDeps;
  const revoke = async (who: string): Promise<string[]> => {
    await changeMembers(deps, { do: 'revoke', who, why: 'stolen' }, 'ann');
    return Object.keys(held)
      .filter((key) => key.startsWith(keys.revocation('')))
      .map((key) => key.slice(keys.revocation('').length))
      .sort();
  };
  return { revoke, held, deps };
}

it('removing a node also removes its unnamed etcd member that never started', async () => {
  const { held, deps } = cluster();
  held[keys.member('n4')] = '{"nodeId":"n4","role":"voter","peer":"10.0.0.4:2380"}';
  const members = [{ memberId: 'ab12', name: '', kind: 'learner', addresses: [], peerUrls: ['https://10.0.0.4:2380'] }];
  const removed: string[] = [];
  const admin = { members: async () => members, removeMember: async (id: string) => void removed.push(id) };
  const membership = { getAllNodes: async () => [{ nodeId: 'n4', status: 'offline' }] };
  const asked = { ...deps, admin, membership } as unknown as ChangeMembersDeps;
  expect(await changeMembers(asked, { do: 'remove', node: 'n4', dead: false }, 'ann')).toEqual({ removed: 'voter' });
  expect([removed, held[keys.member('n4')]]).toEqual([['ab12'], undefined]);
});

describe('certificate revocation', () => {
  it('of a removed node covers the node, a user of that name, and root on its host', async () => {
    expect(await cluster().revoke('w9')).toEqual(['node-w9', 'person-root@w9', 'person-w9']);
  });

  it('of a former voter includes its etcd serial numbers', async () => {
    const { revoke, held } = cluster();
    held[keys.etcdCertificates('w9')] = JSON.stringify({ serials: [{ serial: 'AB12', until: '2099-01-01' }] });
    await revoke('w9');
    expect(JSON.parse(held[keys.revocation('node-w9')] ?? '')).toMatchObject({ etcd: ['AB12'] });
  });

  it('follows the removal of a node and covers all certificates of its host', async () => {
    const { held, deps } = cluster();
    const gone = { ...deps, membership: { getAllNodes: async () => [{ nodeId: 'w1', status: 'offline' }] } };
    await changeMembers(gone as unknown as ChangeMembersDeps, { do: 'remove', node: 'w1', dead: false }, 'ann');
    expect(held[keys.member('w1')]).toBeUndefined();
    expect(held[keys.revocation('node-w1')]).toContain('removed from the cluster');
    expect(held[keys.revocation('person-root@w1')]).toBeDefined();
  });

  it("of a leaving worker skips root's certificate and deletes its record", async () => {
    const { held, deps } = cluster();
    const note = keys.certificate('ab'.repeat(32));
    held[note] = '{"name":"root@w1","until":"2099-01-01T00:00:00Z"}';
    await changeMembers(
      { ...deps, membership: { getAllNodes: async () => [{ nodeId: 'w1' }] } } as unknown as ChangeMembersDeps,
      { do: 'remove', node: 'w1', dead: true },
      'node/w1',
    );
    expect(held[keys.revocation('node-w1')]).toBeDefined();
    expect(held[keys.revocation('person-root@w1')]).toBeUndefined();
    expect(held[note]).toBeUndefined();
  });

  it('is refused for a worker that leaves during an update', async () => {
    const { held, deps } = cluster();
    held[keys.update] = '{}';
    const there = { ...deps, membership: { getAllNodes: async () => [{ nodeId: 'w1' }] } };
    const leave = { do: 'remove', node: 'w1', dead: true } as const;
    const asked = changeMembers(there as unknown as ChangeMembersDeps, leave, 'node/w1');
    await expect(asked).rejects.toMatchObject({ code: 'update-running' });
    expect(held[keys.member('w1')]).toBeDefined();
  });

  it('covers only the user if the name cannot be a nodeId', async () => {
    expect(await cluster().revoke('ann@home')).toEqual(['person-ann@home']);
  });

  it('by fingerprint covers only that certificate', async () => {
    const print = 'ab'.repeat(32);
    expect(await cluster().revoke(print)).toEqual([print]);
  });

  it('of a name that a node and a user share needs a prefix', async () => {
    const { revoke, held } = await withPeople('w1', 'ann');
    await expect(revoke('w1')).rejects.toMatchObject({
      code: 'usage',
      detail: { next: expect.stringContaining('certs revoke person/w1') },
    });
    expect(held[keys.member('w1')]).toBeDefined();
    expect(await revoke('person/w1')).toEqual(['person-w1']);
    expect(held[keys.member('w1')]).toBeDefined();
    // The user has no valid certificate left, so the name means the node.
    expect(await revoke('w1')).toEqual(['node-w1', 'person-root@w1', 'person-w1']);
  });

  it('of an unknown name returns the names that still have access', async () => {
    const { revoke, deps } = await withPeople('ann@laptop', 'bob', 'eve');
    await revoke('11111111');
    await revoke('eve');
    expect((await changeMembers(deps, { do: 'revoke', who: 'ann', why: '' }, '')).known).toEqual(['ann@laptop']);
  });

  it('with the node/ prefix leaves a user of that name alone', async () => {
    const { revoke, held } = await withPeople('w1');
    expect(await revoke('node/w1')).toEqual(['node-w1', 'person-root@w1']);
    expect(held[keys.member('w1')]).toBeUndefined();
  });

  it('with the person/ prefix accepts a name that looks like a fingerprint', async () => {
    const { revoke } = await withPeople('x', 'y');
    expect(await revoke('person/11111111')).toEqual(['person-11111111']);
  });
});

describe('removing a node', () => {
  it('reports its recorded role if it has no etcd member, as after a recovery', async () => {
    const { deps } = cluster();
    const nodes = [
      { nodeId: 'w1', role: 'worker', status: 'offline' },
      { nodeId: 'host1', role: 'voter', status: 'offline' },
    ];
    const gone = { ...deps, membership: { getAllNodes: async () => nodes } } as unknown as ChangeMembersDeps;
    const remove = (node: string) => changeMembers(gone, { do: 'remove', node, dead: false }, 'ann');
    expect([await remove('host1'), await remove('w1')]).toEqual([{ removed: 'voter' }, { removed: 'worker' }]);
  });
});
