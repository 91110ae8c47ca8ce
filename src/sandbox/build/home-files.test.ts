import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createBuildProgram } from '../../../test/support/build-program.ts';

const create = (...files: string[]): string =>
  ['out/a', ...files].map((file) => `mkdir -p "$(dirname ${file})"; touch ${file}`).join('\n');

it.each([
  ['~/.cache/puppeteer/chrome', 'PUPPETEER_CACHE_DIR', 'chrome'],
  ['$XDG_CACHE_HOME/ms-playwright/chromium', 'PLAYWRIGHT_BROWSERS_PATH', 'chromium'],
  ['~/.local/lib/python3.13/a.py', 'PYTHONUSERBASE', 'lib/python3.13/a.py'],
  ['~/.local/bin/tool', 'PATH', 'tool'],
  [`~/"Ann's models/a"`, 'HOME', "Ann's models/a"],
])('a build that leaves %s gets a note, whose lines make %s lead to it', async (file, variable, below) => {
  const { build } = createBuildProgram();
  const { notes } = await build({ script: create(file), output: 'out' });
  expect(notes).toHaveLength(1);
  const [, command, name, value = ''] = /with `(.*?)`, and add `(\w+): \{expand: ([^:}]+)/.exec(notes.join()) ?? [];
  const fixed = await build({ script: `${create(file)}\n${command}`, output: 'out' });
  expect([name, fixed.notes, existsSync(join(fixed.dir, value, below))]).toEqual([variable, [], true]);
});

it("Poetry's environment in the cache gets a note only from the build that made it", async () => {
  const { build } = createBuildProgram();
  const { notes } = await build({ script: create('$XDG_CACHE_HOME/pypoetry/virtualenvs/a/pyvenv.cfg') });
  expect(notes).toEqual([expect.stringContaining('`export POETRY_VIRTUALENVS_IN_PROJECT=true`')]);
  expect((await build({ script: create() })).notes).toEqual([]);
});

it("the caches and settings of tools in a build's home get no note", async () => {
  const dirs = ['.npm', '.config/nextjs-nodejs', '.cache/prisma', '.local/share/pnpm', '.m2', 'go/pkg', '.gem/specs'];
  const script = create('~/.gitconfig', '$XDG_CACHE_HOME/any/a', ...dirs.map((dir) => `~/${dir}/a`));
  const outcome = await createBuildProgram().build({ script: `${script}\nmkdir -p ~/empty/a` });
  expect([outcome.error, outcome.notes]).toEqual([undefined, []]);
});
