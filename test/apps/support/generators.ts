/** Projects as their own generators make them, each with another package manager. */
import { expect } from 'vitest';
import { patience } from '../../support/patience.ts';
import type { Project } from './project.ts';

/** Requests a path over HTTPS, with further options of curl. Returns the status line, the headers and the body. */
export type Visit = (path: string, ...flags: string[]) => Promise<string>;

export interface Generated {
  title: string;
  /** The service, and the directory that `generate` makes. Its domain is NAME.test. */
  name: string;
  /** The npm package of its package manager, with the version. Default: the npm of Node.js. */
  manager?: string;
  generate: string;
  /** In a workspace, the package to deploy. */
  packageDir?: string;
  /** Its second release has `data`, which keeps the service on its first host. */
  addsData?: true;
  /** Checks what the generator wrote. */
  expectServing(visit: Visit): Promise<void>;
  /** The user's first change: the page /about, which shows `about`. */
  change(project: Project): unknown;
  /** Checks what else `change` added. */
  expectChanged?(visit: Visit): Promise<void>;
}

const about = "[process.env.NODE_ENV, process.env.CLAUDECLUSTER_COMMIT].join(' at ')";
const ok = /^HTTP\S+ 200/;

/** Expects that the home page has the text, and that the first asset that matches is served. */
async function expectPage(visit: Visit, text: string, asset: RegExp): Promise<void> {
  const page = await visit('/');
  expect(page).toContain(text);
  expect(page).toMatch(asset);
  expect(await visit(asset.exec(page)?.[0] ?? '')).toMatch(ok);
}

const redPixel = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC';

export const nextJs: Generated = {
  title: 'Next.js with pnpm 12',
  name: 'web',
  manager: 'pnpm@12.31.0',
  // The other templates download fonts during the build.
  generate: 'pnpm create next-app@16.4.3 web --empty --js --app --no-tailwind --no-eslint --no-agent-feedback --yes',
  expectServing: (visit) => expectPage(visit, 'Hello World!', /\/_next\/static\/[^"]+\.js/),
  async change(project) {
    // The build renders this page, so it shows the build's variables.
    project.write('app/about/page.js', `export default function About() { return <p>{${about}}</p>; }`);
    await project.sh(`mkdir -p public; echo ${redPixel} | base64 -d > public/logo.png`);
  },
  async expectChanged(visit) {
    // Next.js converts it with a native module, and writes it to .next/cache.
    const image = () => visit('/_next/image?url=/logo.png&w=64&q=75', '--header', 'Accept: image/webp');
    expect(await image()).toContain('content-type: image/webp');
    await expect.poll(image, { timeout: 30_000 * patience, interval: 500 }).toContain('x-nextjs-cache: HIT');
  },
};

export const vite = {
  name: 'spa',
  generate: `
    npx --yes create-vite@9.4.1 spa --template vanilla --no-interactive
    cd spa
    npm install`,
};

const svelteKit: Generated = {
  title: 'SvelteKit with npm',
  name: 'kit',
  generate:
    'npx --yes sv@0.17.1 create kit --template demo --types ts --add sveltekit-adapter=adapter:node --install npm',
  async expectServing(visit) {
    await expectPage(visit, 'SvelteKit app', /\/_app\/immutable\/[^"]+\.js/);
    // SvelteKit accepts a form only if it knows its own origin.
    const postFrom = (origin: string) => visit('/sverdle?/update', '--data', 'key=a', '--header', `Origin: ${origin}`);
    expect(await postFrom('https://kit.test')).toContain('set-cookie: sverdle=');
    expect(await postFrom('https://other.test')).toMatch(/^HTTP\S+ 403/);
  },
  async change(project) {
    await project.sh('rm -r src/routes/about/*');
    project.write('src/routes/about/+server.js', `export const GET = () => new Response(${about});`);
  },
};

/** Yarn's own name for the npm registry may be out of reach, and under CI Yarn 4 would write no lock file. */
const yarn4Settings = 'YARN_NPM_REGISTRY_SERVER=$(npm config get registry) YARN_ENABLE_IMMUTABLE_INSTALLS=false';

const nestJs: Generated = {
  title: 'NestJS with Yarn 4',
  name: 'nest',
  manager: '@yarnpkg/cli-dist@4.19.0',
  generate: `
    npx --yes @nestjs/cli@12.0.15 new nest --package-manager yarn --skip-install --skip-tests --no-observe --skip-skills
    cd nest
    ${yarn4Settings} yarn install`,
  expectServing: async (visit) => expect(await visit('/')).toContain('Hello World!'),
  change: (project) =>
    project.replace('src/app.controller.ts', '@Get()', `@Get('about') about() { return ${about}; }\n$&`),
};

const expressGenerator = 'npx --yes express-generator@4.16.1 --no-view --git';

async function expectExpress(visit: Visit): Promise<void> {
  await expectPage(visit, 'Welcome to Express', /\/stylesheets\/style.css/);
  // Outside production, this page is a stack trace.
  expect(await visit('/users', '--json', '{')).toContain('<pre>Bad Request</pre>');
}

const addExpressRoute = (project: Project, file: string, value: string): void =>
  project.replace(file, 'module.exports', `app.get('/about', (_, response) => response.send(${value}));\n$&`);

const express: Generated = {
  title: 'Express with Yarn 1',
  name: 'classic',
  manager: 'yarn@1.22.22',
  generate: `
    ${expressGenerator} classic
    cd classic
    yarn install --registry "$(npm config get registry)"`,
  expectServing: expectExpress,
  change: (project) => addExpressRoute(project, 'app.js', about),
};

const bun: Generated = {
  title: "Bun's React template",
  name: 'bun-react-template',
  manager: 'bun@1.5.0',
  generate: 'bun init --react --yes bun-react-template',
  async expectServing(visit) {
    await expectPage(visit, 'Bun + React', /\/[\w-]+\.js/);
    expect(await visit('/api/hello')).toContain('Hello, world!');
  },
  change: (project) => project.replace('src/index.ts', 'routes: {', `$& '/about': () => new Response(${about}),`),
};

const npmWorkspace: Generated = {
  title: 'Express in an npm workspace',
  name: 'site',
  generate: `
    mkdir -p site/apps
    cd site
    npm init --yes --scope shop
    ${expressGenerator} apps/site
    npm init --yes --workspace apps/site
    npm init --yes --scope shop --workspace packages/about
    npm install --workspace apps/site @shop/about`,
  packageDir: 'apps/site',
  addsData: true,
  expectServing: expectExpress,
  change(project) {
    project.write('packages/about/index.js', `module.exports = ${about};`);
    addExpressRoute(project, 'apps/site/app.js', "require('@shop/about')");
  },
};

const pnpmWorkspace: Generated = {
  title: 'Fastify in a pnpm 9 workspace',
  name: 'api',
  manager: 'pnpm@9.15.9',
  // No command of pnpm writes the list of packages.
  generate: `
    mkdir -p api/apps api/packages/about
    cd api
    npx --yes fastify-cli@8.0.2 generate apps/api --esm
    (cd packages/about; pnpm init)
    npm init --yes --scope shop
    npm pkg set packageManager=pnpm@9.15.9
    echo 'packages: [apps/*, packages/*]' > pnpm-workspace.yaml
    pnpm --filter ./apps/api add 'about@workspace:*'
    pnpm install --no-frozen-lockfile`,
  packageDir: 'apps/api',
  expectServing: async (visit) => expect(await visit('/example')).toContain('this is an example'),
  change(project) {
    project.write('packages/about/index.js', `module.exports = ${about};`);
    const route = "export default async (fastify) => { fastify.get('/about', async () => about); };";
    project.write('apps/api/routes/about.js', `import about from 'about';\n${route}`);
  },
};

export const generatedProjects = [pnpmWorkspace, npmWorkspace, nextJs, svelteKit, nestJs, express, bun];

/** The script that installs the package manager into .tools, which is on its PATH, and runs the generator. */
export const scriptOf = ({ manager, generate }: Pick<Generated, 'manager' | 'generate'>): string =>
  manager === undefined ? generate : `npm install --prefix .tools ${manager}\n${generate}`;
