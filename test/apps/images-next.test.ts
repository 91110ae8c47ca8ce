/** Next.js with the Dockerfile that Fly.io's generator writes, without any edit. */
import { expect, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { nextProject } from './support/image-projects.ts';
import { startImageSite } from './support/image-site.ts';

const manifest = `name: web
image: {dockerfile: Dockerfile}
domain: web.test
health: /
soak: 2s
`;

it("Next.js runs from Fly.io's Dockerfile", {
  timeout: 1_200_000 * patience,
}, async () => {
  const project = await nextProject();
  project.write('claudecluster.yaml', manifest);
  const { fleet, type, deploy, curl } = await startImageSite([process.env.HOSTS_DEBIAN ?? '13']);
  onTestFinished(fleet.stop);
  await type('claudecluster setup root@host1 --yes');

  // The entrypoint renders the pages into .next at each start.
  await deploy(project, '1.0.0');

  await type('claudecluster domains export-ca > ca.pem');
  const page = await type(`${curl()} https://web.test/`);
  expect(page).toContain('Hello World!');
  const script = /\/_next\/static\/[^"]+\.js/.exec(page)?.[0] ?? '/no-script-in-the-page';
  expect(await type(`${curl()} --head https://web.test${script}`)).toContain('application/javascript');
  expect(await type('claudecluster logs web')).toContain('Ready in');
  expect(await type('claudecluster run web -- npx next --version')).toContain('Next.js v16.4.3');
});
