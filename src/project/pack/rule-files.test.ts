import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { rulesFile } from '../../services/site-rules.ts';
import { packService, type TargetNode } from '../pack.ts';

const root = tempDir('rule-files');
afterAll(() => removeDir(root));

async function pack(files: Record<string, string | Buffer>, nodes: TargetNode[] = []) {
  const site = { 'claudecluster.yaml': 'name: site\ndomain: example.com\nstatic: dist\n', 'dist/index.html': '' };
  const { source, notes } = await packService({ path: writeProject(root, { ...site, ...files }), env: {}, nodes });
  const entry = source.list.entries.find(({ path }) => path === `dist/${rulesFile}`);
  const found = entry && source.locate(entry);
  const rules = found && 'content' in found ? JSON.parse(String(found.content)) : null;
  return { notes, rules, paths: source.list.entries.map(({ path }) => path).join() };
}

const windows = (text: string): string => `\ufeff${text.replaceAll('\n', '\r\n')}`;

it.each<[string, string, (text: string) => string | Buffer]>([
  ['Linux', '', (text) => text],
  ['Notepad', '.txt', windows],
  ['PowerShell', '', (text) => Buffer.from(windows(text), 'utf16le')],
  ['a web page', '', (text) => text.replaceAll(' ', '\u00a0')],
])('rule files from %s become rules, and a login in them is refused', async (_, extension, save) => {
  const [headers, redirects] = [`dist/_headers${extension}`, `dist/_redirects${extension}`];
  const { rules, notes, paths } = await pack({
    [headers]: save('/*\n  # Basic-Auth: a:b\n  Link: a b\n'),
    [redirects]: save('/é\t/b  302! # Role=a\n'),
  });
  expect(notes).toEqual([]);
  expect(rules).toEqual({
    headers: [{ from: '/*', headers: [['link', 'a b']] }],
    redirects: [{ from: '/é', to: '/b', status: 302, force: true }],
  });
  expect(paths).not.toMatch(/_headers|_redirects/);
  await expect(pack({ [headers]: save('https://a.test/*\n basic-auth : a:b') })).rejects.toThrow(
    /line 2 .* Basic-Auth/,
  );
  for (const line of ['/a/* 200! Role=admin', '/a /b 200 Country=de role=a,b', '/a Role=a 200!'])
    await expect(pack({ [redirects]: save(line) })).rejects.toThrow(/line 1 .* Role/);
});

it.each([
  ['/api/* https://api.test/:splat 200', 'within the site'],
  ['/api/* /.netlify/functions/:splat 200', 'not a file'],
  ['/a /lost.html 200', 'not a file'],
  ['/ /de 302 Language=de', 'conditions'],
  ['/jobs role=:role /jobs/:role', 'query'],
  ['https://www.a.test/* /:splat', 'domain'],
  ['/a/*/b/* /c', 'one *'],
  ['/a* https://b.test:splat', 'a target'],
  ['/a /:splat', 'placeholder'],
  ['/a /b 500', 'status'],
  ['/café /b', 'UTF-8'],
])('the redirect %s is skipped with a note', async (line, reason) => {
  const { rules, notes } = await pack({ 'dist/_redirects': Buffer.from(`/* / 200\n\n${line}`, 'latin1') });
  expect(rules.redirects).toHaveLength(1);
  expect(notes).toEqual([expect.stringContaining('dist/_redirects: skipped line 3')]);
  expect(notes[0]).toContain(reason);
});

it('the headers of a skipped path do not go to the path before it', async () => {
  const { rules, notes } = await pack({ 'dist/_headers': '/*\n Content-Length: 1\n A: 1\nfonts/*\n B: 2' });
  expect(rules.headers).toEqual([{ from: '/*', headers: [['a', '1']] }]);
  expect(notes.join()).toMatch(/line 2 \(Content-Length\).*lines 4 and 5 \(B\)/);
});

it('many skipped lines share a note', async () => {
  expect((await pack({ 'dist/_redirects': '/a\n'.repeat(500) })).notes).toEqual([
    expect.stringContaining('lines 1-500'),
  ]);
});

it('a note names rule files in the wrong directory', async () => {
  expect((await pack({ _redirects: '', 'dist/a/_headers': '' })).notes.join()).toContain(
    'dist/a/_headers and _redirects',
  );
});

it('a note names the redirects that an existing page hides', async () => {
  const { notes } = await pack({ 'dist/_redirects': '/ /en/ 302\n/index.html /en/ 302!\n/old /\n/* / 200' });
  expect(notes).toEqual([expect.stringContaining('wins over the rule for /. ')]);
});

const password = '[[headers]]\nfor = "/staff/*"\n[headers.values]\nBasic-Auth = "a:hidden"\n';
const siteWith = (fields: string) => ({ 'claudecluster.yaml': `name: site\ndomain: example.com\n${fields}` });

it.each<[string, Record<string, string | Buffer>]>([
  ['a password', { 'netlify.toml': password }],
  ['a password from PowerShell', { 'netlify.toml': Buffer.from(windows(password), 'utf16le') }],
  ['a password and a typing error', { 'netlify.toml': `${password}[` }],
  ['a password, in the served directory', { 'dist/netlify.toml': password }],
  ['a password, before a build', { 'netlify.toml': password, ...siteWith('static: .\nbuild: make\nbuildOutput: o') }],
  ['a role', { 'netlify.toml': '[[context.production.redirects]]\nfrom = "/a"\nconditions = {Role = ["a"]}' }],
])('a site whose netlify.toml has %s is refused', async (_, files) => {
  await expect(pack(files)).rejects.toThrow(/netlify\.toml uses (Basic-Auth|Role)$/);
});

it('a netlify.toml above the project counts only if it publishes the project', async () => {
  const packBelow = (base: string) => {
    const top = writeProject(root, { 'netlify.toml': `build.base = "${base}"\n${password}`, 'web/index.html': '' });
    return packService({ path: `${top}/web`, manifestText: 'name: site\nstatic: .\nport: 8080', env: {} });
  };
  await expect(packBelow('web')).rejects.toThrow('../netlify.toml uses');
  expect((await packBelow('admin')).notes.join()).not.toContain('netlify');
});

it('with `access`, the release lacks netlify.toml, and notes name its rules without their values', async () => {
  const manifest = siteWith('static: dist\naccess: {allow: [192.0.2.1]}');
  const { notes, paths } = await pack({ ...manifest, 'dist/netlify.toml': password });
  expect(notes.join()).toMatch(/do not apply Basic-Auth.*headers for \/staff\/\*/);
  expect(notes.join()).not.toContain('a:hidden');
  expect(paths).not.toContain('netlify');
});

it('a comment or a query parameter in netlify.toml is no login', async () => {
  const { notes } = await pack({ 'netlify.toml': '# Basic-Auth\n[[redirects]]\nfrom = "/a"\nquery = {role = ":r"}' });
  expect(notes).toEqual([expect.stringContaining('redirects for /a.')]);
});
