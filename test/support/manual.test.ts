/** Checks the documented commands against the command line. test/hosts/first-steps.test.ts runs those of install.md. */
import { describe, expect, it } from 'vitest';
import { run } from '../../src/cli/testing/fakes.ts';
import { installGuide, missingLines, readDocument } from './manual.ts';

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
    if (!new RegExp(`^  ${word}[ |]`, 'm').test(help)) return [word];
    path.push(word);
    help = await readHelp();
  }
  return words.filter((word) => /^--[a-z-]+$/.test(word) && !help.includes(` ${word} `));
}

const pages = [
  'README.md',
  'CONTRIBUTING.md',
  'docs/operating/install.md',
  'docs/guides/services.md',
  'docs/guides/adoption.md',
  'docs/guides/load-balancers.md',
  'docs/guides/migrations.md',
  'docs/guides/secrets.md',
  'docs/guides/placement.md',
  'docs/guides/ci.md',
  'docs/operating/cluster.md',
  'docs/operating/troubleshooting.md',
];

describe('the documentation', () => {
  it.each(pages)('%s uses only commands, flags and npm scripts that exist', async (page) => {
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

  it('has a README of at most 120 lines whose steps on real hosts are those of install.md', () => {
    const readme = readDocument('README.md');
    expect(readme.split('\n').length).toBeLessThanOrEqual(120);
    const steps =
      /## On real hosts[\s\S]*?```sh\n([^`]*)\n```/.exec(readme)?.[1]?.replace(/ +#.*/g, '').split('\n') ?? [];
    const guide = installGuide().map(({ argv }) => argv.filter((word) => word !== '--yes').join(' '));
    expect(steps).toHaveLength(6);
    expect(missingLines(steps, guide.join('\n'))).toEqual([]);
    expect(steps[0]).toContain(`_${JSON.parse(readDocument('package.json')).version}_`);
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
