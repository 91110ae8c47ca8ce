import { describe, expect, it } from 'vitest';
import { type MemberRequest, memberRequestSchema } from '../../cluster/members/client-requests.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

describe('certs revoke', () => {
  it('begins with a warning for an unknown name, lists the known ones, and fails if one is similar', async () => {
    const known = [...Array.from({ length: 60 }, (_, at) => `root@w${at}`), 'zoe', 'ann@laptop'];
    const world = fakeWorld(fakeSession({ changeMembers: async () => ({ noted: 0, known }) }));
    world.ctx.stdout.write = world.ctx.stderr.write;
    const { code, err } = await run(['certs', 'revoke', 'ann'], world);
    expect([code, (await run(['certs', 'revoke', 'bob'], world)).code]).toEqual([2, 0]);
    expect(err()).toMatch(/^warning: .*\n.*: ann@laptop, zoe, root@w0.* 12 more.*\n.*certs revoke ann@laptop\nevery/);
  });

  it('passes person/NAME to the leader', async () => {
    const requests: MemberRequest[] = [];
    const changeMembers = async (request: MemberRequest) => {
      requests.push(memberRequestSchema.parse(request));
      return { noted: 1 };
    };
    const { code } = await run(['certs', 'revoke', 'person/n1'], fakeWorld(fakeSession({ changeMembers })));
    expect([code, requests]).toEqual([0, [{ do: 'revoke', who: 'person/n1', why: '' }]]);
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
