/** Every block of the guides that may change a service's data has a test that reads it from its page and runs it. */
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { allPages, blocksOf, type GuideBlock, readDocument, repositoryPaths } from './manual.ts';

/** These commands leave data to the application. Any other may change it, so a new one needs a test or a place here. */
const harmless = [
  /^claudecluster (deploy|deployments|rollback|restart|stop|start|status|logs|top|jobs|secrets|maintenance|setup)\b/,
  /^claudecluster (clusters|operator|domains|notify|nodes|node public-address|services (show|answer|approve))\b/,
  /^claudecluster snapshots (setup|save|test|list|status|resume)\b/,
  // These only open a console.
  /^claudecluster run .*-- (psql|bash|bin\/rails console)$/,
  // These work on the user's machine.
  /^(npm|pnpm|docker save|curl|tail|jq|rm -rf out$|sudo cp local-ca\.pem|sudo update-ca-certificates)/,
  / manage\.py collectstatic /,
  /^(source|claudecluster completion .*)$/,
];

/** These tests have their own way to read the first block below a heading. All others call `guideBlock`. */
const firstBlocksOf: Record<string, { page: string; headings: string[] }> = {
  'test/hosts/database.test.ts': {
    page: 'database.md',
    headings: ['Extensions', 'Import a database', 'The next major version', 'Remove it'],
  },
  'test/apps/wordpress.test.ts': {
    page: 'frameworks.md',
    headings: ['WordPress', 'Install WordPress', 'Restore WordPress', 'Return WordPress to an earlier state'],
  },
};

/** With one of these, a harmless command is not: a console that reads its input, an output outside the project, a loss. */
const harmful = [/\|\s*claudecluster run /, />\s*(\/|\$)/, / --accept-empty-data\b/];

function mayChangeData({ script }: GuideBlock): boolean {
  const code = script.replace(/(^| )#.*/gm, '');
  if (harmful.some((sign) => sign.test(code))) return true;
  const commands = code.split(/\n|[&|;`]|[$<]\(/);
  return commands.map((one) => one.trim()).some((one) => one !== '' && !harmless.some((known) => known.test(one)));
}

const nameOf = ({ page, heading, number }: Omit<GuideBlock, 'script'>): string =>
  `${page}, "${heading}", block ${number}`;

/** The blocks that tests with real processes read. */
function testedBlocks(): string[] {
  const files = repositoryPaths().filter((path) => /^test\/(apps|cluster|guests|hosts)\/.*\.test\.ts$/.test(path));
  return files.flatMap((file) => {
    const source = readDocument(file).replace(/^\s*(\/\/|\/?\*).*/gm, '');
    const calls = [...source.matchAll(/guideBlock\(\s*'([\w.-]+)',\s*(['"])(.*?)\2(?:,\s*(\d+))?/g)];
    const { page: own = '', headings = [] } = firstBlocksOf[file] ?? {};
    return [
      ...calls.map(([, page = '', , heading = '', number = 1]) => ({ page, heading, number: Number(number) })),
      ...headings.filter((one) => source.includes(`('${one}'`)).map((heading) => ({ page: own, heading, number: 1 })),
    ].map(nameOf);
  });
}

const guides = allPages().filter((page) => page.startsWith('docs/guides/'));
const blocks = guides.flatMap((page) => blocksOf(basename(page)));

it('a test runs every block of the guides that may change data', () => {
  const tested = testedBlocks();
  const untested = blocks
    .filter(mayChangeData)
    .map(nameOf)
    .filter((name) => !tested.includes(name));
  expect(untested, 'run each with `guideBlock`, as test/hosts/data-guides.test.ts does').toEqual([]);
});

it('every block of the guides names its language, so that no commands escape this check', () => {
  const known = /^(sh|console|text|yaml|json|js|python|ruby|php|sql|apache|nginx|nft|gitignore)$/;
  const unknown = guides.filter((page) =>
    [...readDocument(page).matchAll(/^ *(?:```|~~~)(.*)\n[\s\S]*?^ *(?:```|~~~)/gm)].some(
      ([, language = '']) => !known.test(language),
    ),
  );
  expect(unknown).toEqual([]);
});

it.each([
  'curl https://example.com/shop.sql | claudecluster run shop -- psql',
  'jq . old.json > /var/lib/private/claudecluster-services/shop/state.json',
  'claudecluster start shop --accept-empty-data',
  'claudecluster status $(rm -r uploads)',
  'claudecluster status & rm -r uploads',
])('a harmless command does not hide a change of data: %s', (script) => {
  expect(mayChangeData({ page: 'new.md', heading: 'New', number: 1, script })).toBe(true);
});

it('every block that a test reads is still in its guide', () => {
  const names = blocks.map(nameOf);
  expect(testedBlocks().filter((name) => !names.includes(name))).toEqual([]);
});

it('an unknown command counts as a change of data, also in a list or after a harmless one', () => {
  const fenced = (script: string, indent = ''): string => `${indent}\`\`\`sh\n${indent}${script}\n${indent}\`\`\`\n`;
  const scripts = [
    fenced('claudecluster deploy  # rm'),
    fenced('rsync a b', '   '),
    fenced('claudecluster stop a && mv a b'),
  ];
  expect(blocksOf('new.md', `# New\n${scripts.join('')}`).filter(mayChangeData)).toEqual([
    { page: 'new.md', heading: 'New', number: 2, script: 'rsync a b\n' },
    { page: 'new.md', heading: 'New', number: 3, script: 'claudecluster stop a && mv a b\n' },
  ]);
});
