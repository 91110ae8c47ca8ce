/** Next.js builds a changed site with the cache of the build before, and again without it. It needs no host. */
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join, relative } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createBuildProgram } from '../support/build-program.ts';
import { removeDir } from '../support/temp.ts';
import { nextJs, scriptOf } from './support/generators.ts';
import { generateOnce } from './support/project.ts';

/** Each file keeps its size, so that only its content shows the change. */
const sourceOf = (edition: string, cms: string): Record<string, string> => ({
  'package.json': '{}',
  'next.config.mjs': "export default { output: 'export', generateBuildId: () => 'fixed' };",
  'app/layout.js': "import './a.css'; export default ({ children }) => <html><body>{children}</body></html>;",
  'app/a.css': `.style-${edition} { color: red }`,
  'app/data.json': `["import-${edition}"]`,
  'app/button.js': `'use client'; export default () => <button>client-${edition}</button>;`,
  [`app/${edition}/page.js`]: `export default () => <p>page-${edition}</p>;`,
  'post.md': `file-${edition}`,
  'app/page.js': `
    import { readFileSync } from 'node:fs';
    import Button from './button.js';
    import data from './data.json';
    export default async function Home() {
      const fetched = await (await fetch('${cms}', { cache: 'force-cache' })).text();
      return <p>{[data, fetched, readFileSync('post.md'), process.env.NEXT_PUBLIC_A].join()}<Button /></p>;
    }`,
});

function filesIn(dir: string): Record<string, string> {
  const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((one) => one.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [relative(dir, path), readFileSync(path, 'utf8')]));
}

it.each(['turbopack', 'webpack'])('a cached Next.js build with %s agrees with a fresh one', async (bundler) => {
  const modules = join(await generateOnce(scriptOf(nextJs)), nextJs.name, 'node_modules');
  let edition = 'spring';
  const cms = createServer((_, response) => response.end(`fetch-${edition}`)).listen(0, '127.0.0.1');
  await once(cms, 'listening');
  const program = createBuildProgram();
  onTestFinished(() => void cms.close());
  onTestFinished(() => removeDir(dirname(program.cacheDir)));
  const build = async (rebuild = false) => {
    const { error, log, dir } = await program.build({
      files: sourceOf(edition, `http://127.0.0.1:${(cms.address() as AddressInfo).port}`),
      install: { script: `cp -a ${modules} .`, inputs: [] },
      script: `echo kept: $(ls .next/cache 2>/dev/null)
        NEXT_PUBLIC_A=env-${edition} ${process.execPath} node_modules/next/dist/bin/next build --${bundler}
        mkdir site; mv out site`,
      output: 'site',
      env: { NEXT_TELEMETRY_DISABLED: '1' },
      rebuild,
    });
    expect(error, log).toBeUndefined();
    return { hadCache: new RegExp(`^kept:.* ${bundler}`, 'm').test(log), files: filesIn(join(dir, 'out')) };
  };

  await build();
  edition = 'autumn';
  const [cached, fresh] = [await build(), await build(true)];

  expect([cached.hadCache, fresh.hadCache]).toEqual([true, false]);
  expect(cached.files['index.html']).toContain('import-autumn,fetch-autumn,file-autumn,env-autumn');
  expect(cached.files).toEqual(fresh.files);
});
