import { describe, expect, it } from 'vitest';
import { errorIn, errorLine } from '../../base/process-output.ts';
import { ClusterError } from '../../errors.ts';
import { bytesMoved, changedNames, failureOf, isDiskFailure } from './outcome.ts';

const ended = (exitCode: number | null, stderr = '', signal: string | null = null) => ({
  exitCode,
  signal,
  stdout: '',
  stderr,
});

describe('the result of rsync', () => {
  it('counts the bytes in both directions, with and without separators', () => {
    expect(bytesMoved('x\nTotal bytes sent: 1,234\nTotal bytes received: 66\n')).toBe(1300);
    expect(bytesMoved('')).toBe(0);
  });

  it('names the files that changed, as rsync spells them', () => {
    const stdout =
      '.d..t...... lib/\n>f.st...... lib/a b\n>f+++++++++ -rf\n.f...p..... tool\n*deleting   old\ncL+++++++++ link -> x\n\nTotal bytes sent: 3\n';
    expect(changedNames(stdout)).toEqual(['lib/a b', '-rf', 'tool', 'old', 'link -> x']);
  });

  it.each([
    [11, 'rsync: write failed: No space left on device (28)'],
    [12, 'mkdir failed: Read-only file system (30)'],
    [11, ''],
  ])('blames the disk when the disk refused (exit code %i, %j)', (code, stderr) => {
    expect(failureOf(ended(code, stderr))).toMatchObject({ code: 'disk' });
  });

  it.each([
    [23, 'rsync: [sender] read errors mapping "/r/index.js": Input/output error (5)'],
    [
      11,
      'rsync: [sender] read error: Input/output error (5)\nrsync error: error in file IO (code 11) at io.c(1) [sender=3.2.7]',
    ],
  ])('does not blame the receiving disk when the sender could not read (exit code %i)', (code, stderr) => {
    const error = failureOf(ended(code, stderr));
    expect(error).toMatchObject({ code: 'transfer-failed', detail: { next: expect.stringContaining('the sender') } });
    expect(isDiskFailure(ended(code, stderr))).toBe(false);
    const both = `${stderr}\nrsync: [receiver] write failed on "index.js": No space left on device (28)`;
    expect(isDiskFailure(ended(code, both))).toBe(true);
  });

  it('is a failed transfer otherwise, with the end of stderr or the signal', () => {
    expect(failureOf(ended(12, 'one\ntwo\n'))).toMatchObject({
      code: 'transfer-failed',
      detail: { seen: 'rsync: exit code 12: one\ntwo' },
    });
    expect(failureOf(ended(null, '', 'SIGKILL'))).toMatchObject({
      code: 'transfer-failed',
      detail: { seen: 'rsync: SIGKILL' },
    });
  });

  it('advises to install rsync if nice has not found it', () => {
    const seen = "nice: 'rsync': No such file or directory";
    expect(failureOf(ended(127, `${seen}\n`))).toMatchObject({
      code: 'transfer-failed',
      detail: { seen, next: 'install rsync on this host' },
    });
  });

  it("is the other end's error if it sent one", () => {
    const theirs = new ClusterError('verify-failed', 'not what its name says', { seen: 'a', wanted: 'b' });
    const stderr = `noise { here\n{"not":"ours"}\n${errorLine(theirs)}rsync error: (code 4) at main.c\n`;
    expect(failureOf(ended(4, stderr))).toMatchObject({ code: 'verify-failed', detail: { seen: 'a', wanted: 'b' } });
    expect(errorIn('{"code":"made-up","message":"x"}\n{"code":"disk"')).toBeNull();
    // The output of a failed release is passed on unchanged.
    const evidence = ['found nothing', 'exit'];
    const line = errorLine(new ClusterError('self-test-failed', 'no', { evidence }));
    expect(errorIn(line)?.detail).toEqual({ evidence });
  });

  it('is a failed transfer when a peer disconnected, unless rsync itself blames the disk', () => {
    const gone = errorLine(new ClusterError('unavailable', 'n1 does not answer'));
    expect(failureOf(ended(4, gone))).toMatchObject({
      code: 'transfer-failed',
      message: expect.stringContaining('n1 does not answer'),
    });
    expect(failureOf(ended(11, gone))).toMatchObject({ code: 'disk' });
  });
});
