import { describe, expect, it } from 'vitest';
import { findKnownDefect } from './known-defects.ts';
import type { Violation, World } from './types.ts';

/** A world in which n1's last node command, its daemon and its guard are of these versions, and n1 leads. */
function worldWith(version: string): World {
  const side = { name: version };
  const host = {
    acted: { verb: side, guard: side },
    daemon: { side, leadership: { isLeader: () => true } },
    disk: { find: () => null },
  };
  return { hosts: [host], host: () => host, store: { get: () => null } } as unknown as World;
}

const byHand: Violation = { promise: 'P1', text: 'n1 stops for hand-n1-0, the voter hold belongs to null', atMs: 1 };

describe('a known defect of a released version', () => {
  it('matches only if that version acted', () => {
    expect(findKnownDefect(worldWith('0.1.0-0a60ba1'), byHand)).toBe('two manual activations');
    expect(findKnownDefect(worldWith('0.4.0-8e8ad94'), byHand)).toBe(null);
    expect(findKnownDefect(worldWith('HEAD'), byHand)).toBe(null);
  });

  it('matches only its own promise and violation text', () => {
    expect(findKnownDefect(worldWith('0.1.0-0a60ba1'), { ...byHand, promise: 'P2' })).toBe(null);
    const update = { ...byHand, text: 'n1 stops for u-1 while n2 is out of service' };
    expect(findKnownDefect(worldWith('0.1.0-0a60ba1'), update)).toBe(null);
  });

  it('is attributed to the leader if the violation names no host', () => {
    const text = "an unreadable record is reported as internal: the update's record is not JSON";
    expect(findKnownDefect(worldWith('0.1.0-0a60ba1'), { promise: 'P8', text, atMs: 1 })).toBe(
      'a record that cannot be read',
    );
    expect(findKnownDefect(worldWith('HEAD'), { promise: 'P8', text, atMs: 1 })).toBe(null);
  });
});
