// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are references of a shell
import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { expandArgv, expandValues, findScript } from './expand.ts';
import { rulesOf } from './spec-format.ts';

const value = `a$b & 'c' "d" \\ \`exit\` $(exit)  *`;
const env = { PATH: '/usr/bin:/bin', A: value };

function output(script: string, format: 1 | 2): string {
  const [shell = '', ...args] = expandArgv(['sh', '-c', script], env, rulesOf({ v: format }));
  return execFileSync(shell, args, { env, encoding: 'utf8' }).trimEnd();
}

describe('the script of a shell', () => {
  it.each([
    ['sh -c S', 2],
    ['/bin/bash -lc S', 2],
    ['dash -c -e -- S x', 4],
    ['bash -euo pipefail -c S', 4],
    ['bash --norc +x -c S', 4],
    ['env A=1 timeout 5 sh -c S', 6],
    ['sh script.sh -c S', -1],
    ['bash --norc S', -1],
    ['python -c S', -1],
    ['sh -c', -1],
  ])('in `%s` has the index %i', (line, index) => expect(findScript(line.split(' '))).toBe(index));

  it.each([1, 2] as const)('gets values unchanged, and never as code, in format %i', (format) => {
    for (const reference of ['"$A"', '"${A}"', '"$$A"', '"$(printf %s "$A")"'])
      expect(output(`printf %s ${reference}`, format)).toBe(value);
    expect(output(`printf %s "'$A'" '$$A' '$UNSET'`, format)).toBe(`'${value}'$A$UNSET`);
    expect(expandArgv(['sh', '-c', 'echo "$A"', '$A'], env, rulesOf({ v: format }))).toEqual([
      'sh',
      '-c',
      'echo "$A"',
      value,
    ]);
  });

  it('expands nothing in single quotes in format 2', () => expect(output(`echo '$A'`, 2)).toBe('$A'));

  it.each([
    `printf %s '<$A>'`,
    `printf %s '<'\\'\\''\${A}>' | sed "s/''//"`,
    `# it's a comment\nprintf %s '<$A>'`,
    `: "it's" a#b "#" "<<'x"; printf %s '<$A>'`,
    `printf %s "$(printf %s '<$A>')"`,
    `printf %s "$$( (:); printf %s '<$A')>"`,
    `: <<END\nit's\nEND\nprintf %s '<$A>'`,
    `cat <<'END'\n<$A>\nEND`,
    `cat <<-END\n\t<$A>\n\tEND`,
  ])('of format 1 keeps a reference in quotes working: %j', (script) => expect(output(script, 1)).toBe(`<${value}>`));
});

describe('a value with `expand`', () => {
  it('refers to its own default, to other values in any order, and to overrides, which it never expands', () => {
    const templates = { PATH: 'bin:$PATH', DB: '$DIR/db?$SECRET$$$UNSET', DIR: '${HOME}/x', SET: '$HOME' };
    expect(expandValues(templates, { PATH: '/bin', HOME: '/h' }, { SECRET: '$HOME', SET: 'file' })).toEqual({
      PATH: 'bin:/bin',
      DB: '/h/x/db?$HOME$$UNSET',
      DIR: '/h/x',
      SET: 'file',
    });
  });

  it('ends in a cycle, and cannot fill the memory', () => {
    expect(expandValues({ A: 'a$B', B: 'b$A' }, {}, {})).toEqual({ A: 'ab$A', B: 'b$A' });
    const doubling = Array.from({ length: 60 }, (_, at) => [`V${at}`, `$V${at + 1}$V${at + 1}`]);
    expect(() => expandValues(Object.fromEntries(doubling), {}, {})).toThrow(/larger than 1 MiB/);
  });
});
