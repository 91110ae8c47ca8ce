import { beforeAll, describe, expect, it } from 'vitest';
import { createCa, issueCert } from '../../api/ca.ts';
import { fingerprint } from '../../api/trust.ts';
import type { MemberRequest } from '../../cluster/members/client-requests.ts';
import type { NotificationRequest } from '../../cluster/notifications/request.ts';
import { fakeSession, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const token = `CC1.${'a'.repeat(64)}.0123456789ab.${'b'.repeat(40)}`;
const full = { seen: 'ENOSPC: no space left on device', readerGone: false };
let certificate = '';
beforeAll(async () => {
  const { certPem } = await issueCert(await createCa('dev-1'), { role: 'viewer', name: 'ann', days: 10 });
  certificate = certPem;
});

/** Runs a command whose stdout cannot be written. `revokes` is false when the cluster stops responding meanwhile. */
async function undelivered(argv: string[], { revokes = true, readerGone = false } = {}) {
  const asked: MemberRequest[] = [];
  const session = fakeSession({
    changeMembers: async (request) => {
      if (!revokes && request.do.startsWith('revoke')) throw unavailable;
      asked.push(request);
      return { certificate, ca: certificate, token, removed: 'worker' };
    },
  });
  const stdoutFailure = { ...full, readerGone };
  const { code, err } = await run(argv, fakeWorld(session, { stdoutFailure }));
  return { code, err: err(), last: asked.at(-1) };
}

describe('a secret that was not delivered', () => {
  it('is revoked: a certificate, even if the reader closed the pipe', async () => {
    for (const readerGone of [false, true]) {
      const { code, err, last } = await undelivered(['operator', 'create', 'ann'], { readerGone });
      expect(code).not.toBe(0);
      expect(err).toContain('the certificate of ann was not delivered: it is revoked');
      expect(last).toMatchObject({ do: 'revoke', who: fingerprint(certificate) });
    }
  });

  it.each([
    [['token', 'create']],
    [['token', 'create', '--json']],
    [['nodes', 'replace', 'n2', '--with', 'n4']],
    [['nodes', 'replace', 'n2', '--with', 'n4', '--json']],
  ])('is revoked: the token of %j', async (argv) => {
    const { code, last } = await undelivered(argv);
    expect(code).not.toBe(0);
    expect(last).toEqual({ do: 'revoke-token', id: '0123456789ab' });
  });

  it.each([
    [['notify', 'add', 'chat', 'https://chat.example/hook'], { do: 'remove', name: 'chat' }],
    [['notify', 'add', 'chat', 'https://chat.example/hook', '--json'], { do: 'remove', name: 'chat' }],
    [['notify', 'rotate', 'chat'], { do: 'revoke-secret', name: 'chat', secret: 'whsec_new' }],
    [['notify', 'rotate', 'chat', '--json'], { do: 'revoke-secret', name: 'chat', secret: 'whsec_new' }],
  ])('is revoked: the secret of %j', async (argv, undo) => {
    for (const revokes of [true, false]) {
      const asked: NotificationRequest[] = [];
      const session = fakeSession({
        changeNotices: async (request) => {
          asked.push(request);
          if (!revokes && asked.length > 1) throw unavailable;
          return { secret: 'whsec_new' };
        },
      });
      const { code, err } = await run(argv, fakeWorld(session, { stdoutFailure: full }));
      expect([code === 0, asked.length, asked.at(-1)]).toEqual([false, 2, undo]);
      expect(err()).toContain('the secret of chat was not delivered');
      expect(err().includes('claudecluster notify remove chat')).toBe(!revokes);
      expect(err()).not.toContain('whsec_new');
    }
  });

  it('is reported with the revoke command when automatic revocation fails', async () => {
    const { code, err } = await undelivered(['operator', 'create', 'ann'], { revokes: false });
    expect(code).not.toBe(0);
    expect(err).toContain(`claudecluster certs revoke ${fingerprint(certificate)}`);
  });
});
