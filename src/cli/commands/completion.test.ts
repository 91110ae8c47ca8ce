import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { run } from '../testing/fakes.ts';

const dir = mkdtempSync(join(tmpdir(), 'claudecluster-manual-'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

describe('shell completion and man page', () => {
  it('bash completes commands, subcommands and flags', async () => {
    const { code, out } = await run(['completion', 'bash']);
    expect(code).toBe(0);
    const file = join(dir, 'bash');
    writeFileSync(file, out());
    const offered = (...typed: string[]): string[] => {
      const script = `source "$1"; shift; COMP_WORDS=(claudecluster "$@"); COMP_CWORD=$#; _claudecluster; printf '%s\\n' "\${COMPREPLY[@]}"`;
      return execFileSync('bash', ['-c', script, 'bash', file, ...typed], { encoding: 'utf8' })
        .trim()
        .split('\n');
    };
    expect(offered('upd')).toEqual(['update', 'updates']);
    expect(offered('updates', 'wa')).toEqual(['watch']);
    expect(offered('--json', 'update', 'dist', '--dry')).toEqual(['--dry-run']);
    expect(offered('depl')).toEqual(['deploy', 'deployments']);
    expect(offered('deployments', 'res')).toEqual(['resume']);
    expect(offered('deployments', 'watch', 'shop', '--f')).toEqual(['--from']);
    expect([offered('logs', '--ho'), offered('logs', '--no')]).toEqual([['--host'], ['--node']]);
    expect(offered('rel')).toEqual(['releases']);
    expect(offered('releases', 's')).toEqual(['sign']);
    expect(offered('node', 'cl')).toEqual(['clear-hold']);
    expect(offered('backup', 'd')).toEqual(['decrypt']);
    expect(offered('join', '--re')).toEqual(['--rejoin']);
    expect(offered('notify', 'add', '--w')).toEqual(['--wait-threshold']);
  });

  it.each(['zsh', 'fish'])('the %s script contains the commands', async (shell) => {
    const { code, out } = await run(['completion', shell]);
    expect(code).toBe(0);
    for (const name of ['update', 'token', 'leave', 'quarantine']) expect(out()).toContain(name);
  });

  it('an unsupported shell is a usage error', async () => {
    expect((await run(['completion', 'tcsh'])).code).toBe(2);
  });

  it('the man page lists commands and arguments, and has no accidental roff requests', async () => {
    const { out } = await run(['manual']);
    expect(out()).toContain('.SS "claudecluster updates watch');
    expect(out()).toContain('.SS "claudecluster deployments watch');
    expect(out()).toContain('.I SHELL\nbash, zsh, fish');
    const instructions = out()
      .split('\n')
      .filter((line) => line.startsWith('.'))
      .map((line) => line.split(' ')[0]);
    expect(new Set(instructions)).toEqual(new Set(['.TH', '.SH', '.SS', '.B', '.I', '.TP', '.nf', '.fi']));
  });
});
