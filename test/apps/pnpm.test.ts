/** A pnpm workspace, in which the application of Fastify's generator uses a second package. */
import { expect } from 'vitest';
import { describeLifecycle } from './support/lifecycle.ts';
import { npmProject } from './support/project.ts';

const route = `
import { greeting } from 'greeting';

export default async function (fastify) {
  fastify.get('/greeting', async () => greeting);
}`;

describeLifecycle({
  section: 'A pnpm workspace',
  async create() {
    const project = await npmProject(`
      mkdir -p apps packages/greeting
      npx --yes fastify-cli@8.0.2 generate apps/api --esm
      echo '{"name": "greeting", "version": "1.0.0", "type": "module"}' > packages/greeting/package.json
      echo 'packages: [apps/*, packages/*]' > pnpm-workspace.yaml
      echo '{"private": true}' > package.json
      npm install --prefix .tools pnpm@12.30.1
      pnpm --filter api add --save-exact greeting@workspace:* fastify@5.12.10 fastify-cli@8.0.2`);
    project.write('apps/api/routes/greeting.js', route);
    return project;
  },
  versions: {
    '1.0.0': (project) => project.write('packages/greeting/index.js', "export const greeting = 'hello from 1.0.0';"),
    '2.0.0': (project) => project.replace('packages/greeting/index.js', '1.0.0', '2.0.0'),
    // It imports a development dependency, which only the workspace has.
    '3.0.0': (project) => project.write('apps/api/routes/greeting.js', `import 'c8';${route}`),
  },
  cause: /Cannot find package 'c8'/,
  logLine: /Server listening/,
  async expectServing(request, version) {
    expect(await request('/greeting')).toMatchObject({ status: 200, body: `hello from ${version}` });
    expect(await request('/example')).toMatchObject({ status: 200, body: 'this is an example' });
  },
});
