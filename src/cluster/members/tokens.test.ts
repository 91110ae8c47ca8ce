import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { checkJoinToken, createToken, listTokens, parseToken, redeemToken, revokeToken, tokenText } from './tokens.ts';

let made = 0;
const clock = {
  wallIso: () => '2026-02-17T15:00:00Z',
  randomId: (bytes: number) => {
    made += 1;
    return made.toString(16).padStart(bytes * 2, '0');
  },
} as unknown as Clock;

const request = { role: 'worker', uses: 1, ttlMs: 60_000, by: 'ann' } as const;

describe('a join token', () => {
  it('admits one host per use with its role, and is then removed', async () => {
    const { store, held } = memoryStore();
    const token = await createToken({ store, clock }, { ...request, uses: 2 });
    expect(held[keys.token(token.id)]).not.toContain(token.secret);
    for (const node of ['w1', 'w2']) {
      expect(await checkJoinToken({ store, clock }, token, node)).toMatchObject({ role: 'worker' });
      await redeemToken({ store, clock }, token, node);
    }
    await expect(redeemToken({ store, clock }, token, 'w3')).rejects.toThrow('this token was used by w2');
    // The admission listener closes when no valid token is left.
    expect(held[keys.token(token.id)]).toBeUndefined();
    expect(JSON.stringify(held)).not.toContain(createHash('sha256').update(token.secret).digest('hex'));
  });

  it('with one use admits only one of two concurrent hosts', async () => {
    const { store } = memoryStore();
    const token = await createToken({ store, clock }, request);
    const came = await Promise.allSettled(['w1', 'w2'].map((node) => redeemToken({ store, clock }, token, node)));
    expect(came.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  });

  it('is refused with the reason after its revocation, and stays listed until it would have expired', async () => {
    const { store } = memoryStore();
    const [lost, kept] = [
      await createToken({ store, clock }, request),
      await createToken({ store, clock }, { ...request, node: 'w9' }),
    ];
    await revokeToken(store, lost.id, 'bob');
    await expect(checkJoinToken({ store, clock }, lost, 'w1')).rejects.toThrow('this token was revoked by bob');
    const listed = await listTokens({ store, clock });
    const until = '2026-02-17T15:01:00.000Z';
    expect(listed.find(({ id }) => id === kept.id)).toMatchObject({ node: 'w9', uses: 1, by: 'ann', until });
    expect(listed.find(({ id }) => id === lost.id)).toMatchObject({ ended: 'was revoked by bob' });
    expect(JSON.stringify(listed)).not.toContain(kept.secret);
    await expect(revokeToken(store, 'ffffffffffff', 'bob')).rejects.toMatchObject({ code: 'not-found' });
  });

  it('is refused after it expires, even if its lease is still alive', async () => {
    const { store } = memoryStore();
    const token = await createToken({ store, clock }, request);
    const later = { wallIso: () => '2026-02-17T15:01:00Z' };
    await expect(redeemToken({ store, clock: later }, token, 'w1')).rejects.toThrow('this token has expired');
    expect(await listTokens({ store, clock: later })).toEqual([]);
  });

  it('is refused with a wrong secret or node name', async () => {
    const { store } = memoryStore();
    const token = await createToken({ store, clock }, { ...request, node: 'w9' });
    await expect(checkJoinToken({ store, clock }, { ...token, secret: 'x' }, 'w9')).rejects.toThrow(
      'this token is invalid',
    );
    await expect(checkJoinToken({ store, clock }, token, 'w1')).rejects.toThrow('for w9, not for w1');
    expect(await checkJoinToken({ store, clock }, token, 'w9')).toMatchObject({ role: 'worker' });
  });

  it('is parsed from pasted text, and never appears in an error', () => {
    const token = { id: 'a'.repeat(12), secret: 'b'.repeat(40) };
    const text = tokenText('c'.repeat(64), token);
    expect(parseToken(` ${text}\n`)).toEqual({ root: 'c'.repeat(64), ...token });
    const wrapped = `\ufeff\`\`\`\n${text.slice(0, 70)}\r\n  ${text.slice(70)}\u00a0\n\`\`\`\n`;
    expect([wrapped, JSON.stringify({ token: text }), `${text}\n${text}`].map(parseToken)).toEqual(
      Array(3).fill({ root: 'c'.repeat(64), ...token }),
    );
    expect(() => parseToken(`${text}\n${text.replace(/b/g, 'd')}`)).toThrow('several tokens');
    try {
      parseToken(text.slice(0, -1));
      expect.unreachable();
    } catch (thrown) {
      expect(JSON.stringify(thrown)).not.toContain('bbbb');
    }
  });
});
