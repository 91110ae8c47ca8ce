import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createBuildProgram } from '../../../test/support/build-program.ts';
import { withoutGitHooks, withoutHookCommands } from '../../project/proposals/git-hooks.ts';

it.each([
  ['husky', 'true'],
  ['cd .. && husky install web/.husky', 'cd .. && true'],
  ['npx --yes lefthook install -f && tsc', 'true && tsc'],
  ['is-ci || pnpm exec simple-git-hooks > /dev/null', 'is-ci || true > /dev/null'],
  ['git config --local core.hooksPath "my hooks"; chmod +x .githooks/*', 'true; true'],
  ['ln -sf ../../check.sh .git/hooks/pre-commit', 'true'],
  ['pre-commit install --hook-type commit-msg', 'true'],
])('a build runs the script `%s` as `%s`', (script, run) => expect(withoutHookCommands(script)).toBe(run));

it.each([
  'echo husky',
  'husky-dog',
  'cp -r .githooks dist',
  'node build-hooks.js',
  'git config --global a.b c',
  'husky $(make)',
])('a build leaves the script `%s` alone', (script) => expect(withoutHookCommands(script)).toBe(script));

it('only the scripts of an installation lose their git hooks', () => {
  const text = (hooks: string): string =>
    JSON.stringify({ name: 'husky', scripts: { prepare: 'npm run hooks', hooks, other: 'husky' } }, null, '\t');
  expect(withoutGitHooks(text('lefthook install'))).toBe(text('true'));
  for (const odd of ['', 'null', '{"scripts":{"prepare":1}}', '{"prepare":"\\x"'])
    expect(withoutGitHooks(odd)).toBe(odd);
});

it('git hooks fail neither `install` nor `build`, and the result of `install` is reused', async () => {
  const { build } = createBuildProgram();
  const files = { 'package.json': '{"scripts":{"prepare":"lefthook install && echo rest >> done"}}' };
  const script = `sh -c "$(cut -d'"' -f6 package.json)"`;
  expect(readFileSync(join((await build({ files, script })).dir, 'done'), 'utf8')).toBe('rest\n');
  const install = { script: `${script}; touch package.json`, inputs: [] };
  expect((await build({ files, install })).error).toBeUndefined();
  const { log } = await build({ files: { ...files, a: '' }, install });
  expect(log).toContain('reusing the result');
  expect(log).not.toContain('has written');
});
