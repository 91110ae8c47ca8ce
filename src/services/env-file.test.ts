import { expect, it } from 'vitest';
import { parseEnvFile } from './env-file.ts';

it('an environment file has comments, quotes, escapes and continued lines', () => {
  const text = `# x\r\n; y\n A = it's # b \r\nB='1\n2'\nC="\\"\\n" 'x'\nD=a\\\nb\\ \nE=`;
  expect(parseEnvFile(text)).toEqual({
    values: { A: "it's # b", B: '1\n2', C: '"\\nx', D: 'ab ', E: '' },
    problem: '',
  });
});

it.each(['export A=secret', 'secret', 'A="secret', 'secret-a=1', '=secret', '# secret\\'])(
  'the environment line %s is reported without its content',
  (line) => {
    const { problem } = parseEnvFile(`OK=1\n${line}\n`);
    expect(problem).toMatch(/^line 2: /);
    expect(problem).not.toContain('secret');
  },
);
