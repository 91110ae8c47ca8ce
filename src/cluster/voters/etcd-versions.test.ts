import { describe, expect, it } from 'vitest';
import { canLoseData, etcdWarnings, refuseEtcd, refuseNextStart } from './etcd-versions.ts';

const voters = (...versions: string[]) => versions.map((version, at) => ({ nodeId: `n${at + 1}`, version }));

describe('a version of etcd', () => {
  it.each([
    ['3.5.0', true],
    ['3.5.2', true],
    ['3.5.3', false],
    ['3.4.23', false],
    ['3.6.0', false],
    ['3.5.16+dfsg', false],
    ['', false],
  ])('%j can damage its data: %j', (version, expected) => {
    expect(canLoseData(version)).toBe(expected);
  });

  it.each([
    ['3.5.16', ['3.5.16', '3.5.16'], null],
    ['3.5.16', ['3.4.23', '3.4.23'], null],
    // One voter of the old version keeps the whole cluster at it.
    ['3.4.23', ['3.4.23', '3.5.16'], null],
    ['3.4.23', ['3.5.16', '3.5.16'], 'etcd 3.5 or newer, to match the cluster'],
    ['3.6.4', ['3.5.16', '3.5.26'], 'every voter on etcd 3.5.26 or newer before one starts 3.6'],
    ['3.6.0-rc.1', ['3.5.25'], 'every voter on etcd 3.5.26 or newer before one starts 3.6'],
    ['3.6.4', ['3.4.23'], 'every voter on etcd 3.5.26 or newer before one starts 3.6'],
    ['3.6.4', ['3.5.26', '3.5.32'], null],
    ['3.6.4', ['3.6.1'], null],
    ['3.7.1', ['3.5.32', '3.6.1'], 'one minor version at a time'],
    ['3.7.1', ['3.6.1'], null],
    ['3.10.0', ['3.9.11'], null],
    ['of my own', ['3.5.16'], null],
    ['3.4.23', ['of my own'], null],
  ])('%s beside %j: %j', (version, running, wanted) => {
    expect(refuseEtcd({ nodeId: 'n9', version }, voters(...running))?.wanted ?? null).toBe(wanted);
  });
});

describe('the next start of a voter', () => {
  it('is refused with 3.6 if it runs 3.5.16 now, and the refusal names both versions', () => {
    expect(refuseNextStart('n1', { version: '3.6.4' }, voters('3.5.16', '3.5.16'))).toMatchObject({
      seen: 'its next start would use etcd 3.6.4, and n1 runs 3.5.16',
      next: expect.stringContaining('3.5.26'),
    });
  });

  it('is allowed if it already runs 3.6', () => {
    expect(refuseNextStart('n1', { version: '3.6.4' }, voters('3.6.4', '3.5.16'))).toBeNull();
  });

  it('is refused if it skips a minor version after 3.6', () => {
    expect(refuseNextStart('n1', { version: '3.8.0' }, voters('3.6.4'))?.wanted).toBe('one minor version at a time');
  });

  it('gets a warning in status if it would fail, or if the running etcd can lose data', () => {
    const warnings = (next: string, running: string) => etcdWarnings('n1', { version: next }, voters(running));
    expect(warnings('3.6.4', '3.5.16')).toEqual([expect.stringContaining('do not restart this host')]);
    expect(warnings('3.5.16', '3.5.1')).toEqual([expect.stringContaining('3.5.1 ')]);
    expect(warnings('3.5.16', '3.5.16')).toEqual([]);
  });

  it('is refused without an etcd on its host', () => {
    const refused = refuseNextStart('n1', { version: null, problem: 'no etcd in PATH' }, voters('3.5.16'));
    expect(refused?.seen).toBe('its etcd could not start again: no etcd in PATH');
  });

  it('is not checked for a worker, or for a node that does not report it', () => {
    expect(refuseNextStart('w1', undefined, voters('3.5.16'))).toBeNull();
  });
});
