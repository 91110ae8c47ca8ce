import { describe, expect, it } from 'vitest';
import { checkHashPrefix, resolveHashPrefix } from './build-hash.ts';

const one = `1f3c5e7a${'0'.repeat(56)}`;
const two = `1f3c5e7a${'1'.repeat(56)}`;

describe('a hash prefix', () => {
  it.each(['1f3c5e7a', '1f3c5e7a90', one])('%s is accepted', (given) => {
    expect(checkHashPrefix(given, '--plan')).toBe(given);
  });

  it.each(['', '1f3c5e7', '1F3C5E7A', '1f3c5e7a/', '../../..', `${one}0`, 'dist'])(
    '%j is refused with what is wanted',
    (given) => {
      const wanted = expect.stringContaining('8 to 64');
      expect(() => checkHashPrefix(given, '--plan')).toThrow(
        expect.objectContaining({ code: 'usage', detail: expect.objectContaining({ wanted }) }),
      );
    },
  );

  it('resolves to the one matching release, and a full hash to itself', () => {
    expect(resolveHashPrefix('1f3c5e7a0', [one, two, one], 'here')).toBe(one);
    expect(resolveHashPrefix(two, [], 'here')).toBe(two);
  });

  it('is refused with the list of matches if it matches several releases or none', () => {
    const seen = (text: string) =>
      expect.objectContaining({ code: 'not-found', detail: expect.objectContaining({ seen: text }) });
    expect(() => resolveHashPrefix('1f3c5e7a', [two, one], 'here')).toThrow(seen(`${one}, ${two}`));
    expect(() => resolveHashPrefix('ffffffff', [one], 'here')).toThrow(seen('no release with this prefix'));
  });
});
