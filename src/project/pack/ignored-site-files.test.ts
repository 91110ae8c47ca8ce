import { execFileSync } from 'node:child_process';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import { type PackOptions, packService } from '../pack.ts';

const root = tempDir('ignored-site-files');
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const env = { PATH: process.env.PATH, HOME: root };
const manifest = (lines: string): Files => ({ 'claudecluster.yaml': `name: site\ndomain: example.com\n${lines}` });
const home = { 'index.html': 'hello' };

/** git tracks what it does not ignore, and the `forced` files. */
function checkout(files: Files, forced: string[] = []): string {
  const dir = writeProject(root, { ...manifest('static: .'), ...files });
  for (const args of [['init', '-q'], ['add', '-A'], ...forced.map((path) => ['add', '-f', path])])
    execFileSync('git', args, { cwd: dir, env });
  return dir;
}

/** Returns the public files of the release, or the refusal. */
const outcomeOf = (path: string, options: Partial<PackOptions> = {}): Promise<string> =>
  packService({ path, env, ...options }).then(
    ({ source }) =>
      source.list.entries
        .filter((entry) => entry.kind === 'file' && !/(^|\/)\.|^claudecluster/.test(entry.path))
        .map((entry) => entry.path)
        .join(' '),
    ({ code, message, detail }: ClusterError) => [code, message, detail.seen, detail.next].join(' | '),
  );

describe('a static site', () => {
  it.each<[string, Files, string]>([
    ['ignored files', { ...home, '.gitignore': '*.csv\nprivate/', 'a.csv': '', 'private/b': '' }, 'index.html'],
    ['all that a list of exceptions lacks', { ...home, '.gitignore': '*\n!*.html', 'a.csv': '' }, 'index.html'],
    [
      'those of its own .gitignore',
      { ...manifest('static: www'), 'www/index.html': '', 'www/.gitignore': 'a.csv', 'www/a.csv': '' },
      'www/index.html',
    ],
    [
      'them in a directory that .claudeclusterignore only selects',
      {
        ...manifest('static: www'),
        '.claudeclusterignore': '/*\n!/www/\n!*.yaml',
        '.gitignore': '*.csv',
        'www/index.html': '',
        'www/a.csv': '',
      },
      'www/index.html',
    ],
    [
      'them, but not what its commands need',
      {
        ...manifest('static: .\nreleaseCommand: "true"'),
        ...home,
        '.gitignore': 'node_modules\n*.csv',
        'node_modules/a': '',
        'a.csv': '',
      },
      'index.html node_modules/a',
    ],
  ])('leaves out %s', async (_, files, expected) => {
    expect(await outcomeOf(checkout(files))).toBe(expected);
  });

  it.each(['dist', '/dist/', 'dist/*', 'dist/**', 'dist/*\n!.gitkeep'])(
    'is whole if git ignores %j',
    async (pattern) => {
      const files = { '.gitignore': `*.map\n${pattern}`, 'dist/index.html': '', 'dist/a.map': '' };
      expect(await outcomeOf(checkout({ ...manifest('static: dist'), ...files }))).toBe('dist/a.map dist/index.html');
    },
  );

  it('is whole if its ignored directory has a tracked file, or is the project', async () => {
    const files = { ...manifest('static: dist'), '.gitignore': 'dist', 'dist/index.html': '', 'dist/a.js': '' };
    const dir = checkout(files, ['dist/index.html']);
    expect(await outcomeOf(dir)).toBe('dist/a.js dist/index.html');
    expect(await outcomeOf(join(dir, 'dist'), { manifestText: 'name: a\nport: 80\nstatic: .' })).toBe(
      'a.js index.html',
    );
  });

  it('keeps tracked files, new files, included ones and an ignored directory of `assets`', async () => {
    const ignored = { 'a.csv': '', 'b.csv': '', 'img/c': '', 'help/d': '', 'help/private': '', 'out/e': '' };
    const rules = { '.gitignore': '*.csv\nimg\nhelp\nout', '.claudeclusterignore': '!b.csv\n!/img/\n!/help/d' };
    const dir = checkout({ ...manifest('static: .\nassets: {/out: out}'), ...home, ...ignored, ...rules }, ['a.csv']);
    writeFileSync(join(dir, 'new.html'), '');
    expect(await outcomeOf(dir)).toBe('a.csv b.csv help/d img/c index.html new.html out/e');
  });

  it('has the same hash with and without the ignored files', async () => {
    const dir = checkout({ ...home, '.gitignore': 'private', 'private/a/b': '' });
    const hashOf = async (): Promise<string> => (await packService({ path: dir, env })).version.buildHash;
    const before = await hashOf();
    rmSync(join(dir, 'private'), { recursive: true });
    expect(await hashOf()).toBe(before);
  });

  it('obeys .gitignore without a repository, which an application does not', async () => {
    const files = { ...home, '.gitignore': '*.csv', 'a.csv': '' };
    expect(await outcomeOf(writeProject(root, { ...manifest('static: .'), ...files }))).toBe('index.html');
    expect(await outcomeOf(checkout({ ...manifest('run: serve'), ...files }))).toBe('a.csv index.html');
  });
});

describe('an ignored file of a site', () => {
  const ignored = { '.gitignore': 'gen/', 'gen/a b.png': '', 'gen/page.html': '' };

  it.each<Files>([
    { 'index.html': '<img alt="a > b" src="gen/a%20b.png?v=2">' },
    { 'index.html': '<IMG SRCSET="x.png 1x, /gen/a%20b.png 2x">' },
    { 'index.html': '<a href=gen/page>' },
    { 'index.html': '<base href="/gen/"><a href="page.html#top">' },
    { 'index.html': '<meta property="og:image" content="https://example.com/gen/a b.png">' },
    { 'index.html': `<p style="background: url('gen/a b.png')">` },
    { 'index.html': "<script>// it's loaded\nfetch('gen/page.html')</script>" },
    { ...home, 'blog/post.html': "<a href='../gen/page.html'>" },
    { 'index.html': '<link href="css/a.css">', 'css/a.css': 'a { background: url(../gen/a%20b.png) }' },
    {
      'index.html': '<script src="js/a.js"></script>',
      'js/a.js': 'import "./b.js"',
      'js/b.js': 'fetch(`gen/page.html`)',
    },
    { ...home, _redirects: '/old /gen/page.html 200' },
  ])('refuses the deployment if the site refers to it: %j', async (files) => {
    const dir = writeProject(root, { ...manifest('static: .'), ...ignored, ...files });
    expect(await outcomeOf(dir)).toMatch(/^refused .* refers to gen\/.*`\/gen\/.*` to keep private, or `!\/gen\//);
  });

  it.each<Files>([
    { 'index.html': 'Never publish "gen/page.html", or <code>src="gen/page.html"</code>' },
    { 'index.html': '<!-- <a href="gen/page.html"> -->' },
    { 'index.html': '<a href="https://other.example/gen/page.html"><a href="page.html" title="gen/page.html">' },
    { 'index.html': '<script>\n  // fetch("gen/page.html")\n</script>' },
    { ...home, 'build.js': 'write("gen/page.html")', 'package.json': '{"main": "gen/page.html"}' },
  ])('is left out if the site only mentions it: %j', async (files) => {
    const dir = writeProject(root, { ...manifest('static: .'), ...ignored, ...files });
    expect(await outcomeOf(dir)).not.toContain('gen/');
  });

  it('refuses the deployment if it is the home page, or the target of a link', async () => {
    expect(await outcomeOf(checkout({ ...home, '.gitignore': '*.html', 'a.csv': '' }))).toContain('`!/index.html`');
    const dir = checkout({ ...home, ...ignored });
    symlinkSync('gen/page.html', join(dir, 'latest'));
    expect(await outcomeOf(dir)).toContain('latest refers to gen/page.html');
  });

  it('is named with all others that visitors would miss, and each line of the refusal works', async () => {
    const files = { 'www/index.html': '<a href="a[1].csv">', 'www/a[1].csv': '', 'www/b.csv': '', 'www/c.csv': '' };
    const dir = checkout({ ...manifest('static: www'), '.gitignore': '*.csv', ...files });
    const findPublished = async (_: string, paths: string[]) => paths.filter((path) => path === 'b.csv');
    const refusal = await outcomeOf(dir, { findPublished });
    expect(refusal).toContain('www/index.html refers to www/a[1].csv; the running release serves www/b.csv');
    const [a = '', b = '', withA = '', withB = ''] = Array.from(refusal.matchAll(/`(.*?)`/g), ([, line]) => line);
    writeFileSync(join(dir, '.claudeclusterignore'), `${a}\n${withB}`);
    expect(await outcomeOf(dir, { findPublished })).toBe('www/b.csv www/index.html');
    writeFileSync(join(dir, '.claudeclusterignore'), `${withA}\n${b}`);
    expect(await outcomeOf(dir, { findPublished })).toBe('www/a[1].csv www/index.html');
  });

  it('needs a line if an older cluster cannot tell whether it is served, unless it is hidden', async () => {
    const findPublished = async () => 'unknown' as const;
    expect(await outcomeOf(checkout({ ...home, ...ignored }), { findPublished })).toContain('may serve gen/a b.png');
    const hidden = { ...home, '.gitignore': '.idea', '.idea/a': '' };
    expect(await outcomeOf(checkout(hidden), { findPublished })).toBe('index.html');
  });
});
