import { describe, expect, it } from 'vitest';
import { type MemberRequest, memberRequestSchema } from '../../cluster/members/client-requests.ts';
import { ClusterError } from '../../errors.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

describe('certs revoke', () => {
  /** @param knows whether the leader supports `node/NAME` and `person/NAME`; 0.4.0 does not */
  const leader = (knows: boolean) => {
    const revoked: string[] = [];
    const changeMembers = async (request: MemberRequest) => {
      if (request.do !== 'revoke' || (!knows && request.who.includes('/')))
        throw new ClusterError('usage', 'not a change of who belongs to the cluster');
      expect(memberRequestSchema.safeParse(request).success).toBe(true);
      revoked.push(request.who);
      return {
        ...(request.who.endsWith('n1') && { removed: 'voter' as const }),
        ...(knows && { unambiguous: true as const }),
      };
    };
    return { revoked, world: fakeWorld(fakeSession({ changeMembers })) };
  };
  const revokeWith = async (knows: boolean, who: string) => {
    const { revoked, world } = leader(knows);
    const { code, err } = await run(['certs', 'revoke', who], world);
    return { code, revoked, err: err() };
  };

  it('begins with a warning for an unknown name, lists the known ones, and fails if one is similar', async () => {
    const known = [...Array.from({ length: 60 }, (_, at) => `root@w${at}`), 'zoe', 'ann@laptop'];
    const world = fakeWorld(fakeSession({ changeMembers: async () => ({ noted: 0, known }) }));
    world.ctx.stdout.write = world.ctx.stderr.write;
    const { code, err } = await run(['certs', 'revoke', 'ann'], world);
    expect([code, (await run(['certs', 'revoke', 'bob'], world)).code]).toEqual([2, 0]);
    expect(err()).toMatch(/^warning: .*\n.*: ann@laptop, zoe, root@w0.* 12 more.*\n.*certs revoke ann@laptop\nevery/);
  });

  it('passes person/NAME to the leader', async () => {
    expect(await revokeWith(true, 'person/n1')).toMatchObject({ code: 0, revoked: ['person/n1'] });
    expect((await revokeWith(true, 'n1')).err).not.toContain('does not check');
  });

  it('sends a 0.4.0 leader the plain name if it means the same, and refuses otherwise', async () => {
    expect(await revokeWith(false, 'node/n1')).toMatchObject({ code: 0, revoked: ['n1'] });
    expect(await revokeWith(false, 'person/ann')).toMatchObject({ code: 0, revoked: ['ann'] });
    const refused = { code: 3, revoked: [] };
    expect(await revokeWith(false, 'person/n1')).toMatchObject({
      ...refused,
      err: expect.stringContaining('fingerprint'),
    });
    expect(await revokeWith(false, 'node/ann')).toMatchObject(refused);
    expect((await revokeWith(false, 'n1')).err).toContain('does not check whether a person is called n1');
  });
});

it('certs renew removes terminal control characters from the response of a node', async () => {
  const answer = JSON.stringify({ until: '2027\u001b[2J\u009b31m' });
  const session = fakeSession(
    {},
    {
      exec: async (_node, _task, { stdout }) => {
        await stdout(Buffer.from(answer));
        return { exitCode: 0, signal: null, timedOut: false };
      },
    },
  );
  for (const json of [[], ['--json']]) {
    const { out } = await run(['certs', 'renew', 'n1', ...json], fakeWorld(session));
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the test checks for them
    expect(out()).toMatch(/^[^\u0000-\u0009\u000b-\u001f\u007f-\u009f]+$/);
  }
});
