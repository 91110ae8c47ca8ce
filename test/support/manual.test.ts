/**
 * Checks the documentation's commands against the command line, and its links and paths against the repository.
 * test/hosts/first-steps.test.ts runs the commands of install.md, tutorial.test.ts those of the tutorial, and
 * journey.test.ts those of the README.
 */
import { basename, relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { run } from '../../src/cli/testing/fakes.ts';
import { rootCommands } from '../../src/guard/commands/helper-request.ts';
import { fieldsOfVerb } from '../../src/guard/service/requests/host-request.ts';
import { allPages, brokenLinks, missingLines, missingPaths, readDocument, repositoryPaths } from './manual.ts';

/** The words of a command line that its help does not know. */
async function unknownWords(line: string): Promise<string[]> {
  const words =
    line
      .split(' -- ')[0]
      ?.replace(/--config \S+/, '')
      .trim()
      .split(/\s+/) ?? [];
  const path: string[] = [];
  const readHelp = async (): Promise<string> => (await run([...path, '--help'])).out();
  let help = await readHelp();
  for (const word of words) {
    if (!/^Usage: .*\[command\]/.test(help) || !/^[a-z][a-z-]*$/.test(word)) break;
    const isCommand = new RegExp(`^  ${word}[ |]`, 'm').test(help);
    // In `jobs shop`, the word is the argument of the default subcommand.
    if (!isCommand && !help.includes(`  claudecluster ${[...path, word].join(' ')}\n`)) return [word];
    path.push(isCommand ? word : 'list');
    help = await readHelp();
  }
  return words.filter((word) => /^--[a-z-]+$/.test(word) && !new RegExp(` ${word}( |, --)`).test(help));
}

const pages = allPages();
/** The changelog also names former commands. */
const manual = pages.filter((page) => page !== 'CHANGELOG.md');
const paths = repositoryPaths();

describe('the documentation', () => {
  it.each(manual)('%s uses only commands, flags and npm scripts that exist', async (page) => {
    const text = readDocument(page);
    const { scripts } = JSON.parse(readDocument('package.json'));
    const code = [...text.matchAll(/```sh\n([^`]*)```|```[\s\S]*?```|`([^`\n]+)`/g)]
      .map(([, block, span]) => block ?? span)
      .join('\n');
    const unknown = [...code.matchAll(/npm run ([\w:]+)/g)]
      .map(([, name = '']) => name)
      .filter((name) => !(name in scripts));
    for (const [, line = ''] of code.matchAll(/^ *claudecluster ([^#|>&;\n]+)/gm)) {
      unknown.push(...(await unknownWords(line)).map((word) => `${word} in: ${line}`));
    }
    expect(unknown).toEqual([]);
  });

  it.each(pages)('%s links only to pages and headings that exist, and names only source files that exist', (page) => {
    const text = readDocument(page);
    expect([...brokenLinks(page, text), ...missingPaths(text, paths)]).toEqual([]);
  });

  it('has a link in the index to every page for users', () => {
    const index = readDocument('docs/README.md');
    const forUsers = pages.filter((page) => /^docs\/(tutorial|guides|reference|operating)\b/.test(page));
    expect(forUsers.filter((page) => !index.includes(`](${relative('docs', page)})`))).toEqual([]);
  });

  it('names each program of root, and each request that root accepts', () => {
    const section = /## Root's programs[\s\S]*?\n## /.exec(readDocument('docs/operating/security.md'))?.[0] ?? '';
    const programs = paths.flatMap((path) => /^src\/root\/programs\/(.+)\.ts$/.exec(path)?.[1]?.concat('.js') ?? []);
    expect(programs).toHaveLength(14);
    const names = [...programs, ...rootCommands, ...Object.keys(fieldsOfVerb)];
    expect(names.filter((name) => !section.includes(`\`${name}\``))).toEqual([]);
  });

  it('gives no two pages the same name, because the package puts them into one directory', () => {
    const names = manual.filter((page) => /^docs\/(\w+\/)?[^/]+$/.test(page)).map((page) => basename(page));
    expect(names.filter((name, at) => names.indexOf(name) !== at)).toEqual([]);
  });

  it('has a README of at most 120 lines whose first screen has the deployment, the update, the demo and the tests', () => {
    const lines = readDocument('README.md').split('\n');
    expect(lines.length).toBeLessThanOrEqual(120);
    const commands = lines
      .slice(0, 20)
      .flatMap((line) => /^(npm (run )?|claudecluster )\w+(?= )/.exec(line)?.[0] ?? []);
    expect(commands).toEqual([
      'claudecluster setup',
      'claudecluster deploy',
      'claudecluster update',
      'npm run demo',
      'npm test',
    ]);
  });

  it('fails its check for a wrong link, heading or path', () => {
    const links = '# Here\n[a](#here) [b](#there) [c](README.md#documents) [d](README.md#nowhere) [e](none.md)';
    expect(brokenLinks('CONTRIBUTING.md', links)).toEqual(['#there', 'README.md#nowhere', 'none.md']);
    const known = ['src/host', 'src/host/trial', 'src/host/trial/guard.ts'];
    const right = '`src/host/trial/guard.ts`, `trial/guard.ts`, `host/trial/`, `src/host/*/g*.ts`, /etc/host/x/';
    expect(missingPaths(right, known)).toEqual([]);
    const wrong = ['src/trial/guard.ts', 'rial/guard.ts', 'host/guard/', 'scripts/none.js'];
    expect(missingPaths(wrong.join(', '), known)).toEqual(wrong);
  });

  it('fails its check for a wrong command, flag or line of output', async () => {
    expect([await unknownWords('updates lst'), await unknownWords('update dist --yes --fast')]).toEqual([
      ['lst'],
      ['--fast'],
    ]);
    const shown = ['1m 21s  n2: committed', 'took …', 'all is well'];
    expect(missingLines(shown, '  9.5s  n3: committed\ntook 3s\nall healthy')).toEqual(['all is well']);
  });
});
