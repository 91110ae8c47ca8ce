/** Failures that only a service's log shows: steps of a start, and denied writes. Each test continues from the one before. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { busyboxImage, writeImage } from '../support/images.ts';
import { waitFor } from '../support/wait.ts';
import { useHosts } from './support/cluster.ts';
import { expectInEveryView, viewDefaults } from './support/condition-views.ts';
import { behindProxy, fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import { networkPackages, writeSmallApp } from './support/network-images.ts';
import { type App, change, deploy, deployGood, deployWords, listServices } from './support/services.ts';

const { at } = useHosts(1, { also: networkPackages, defaults: viewDefaults });
const code = 'service.write-denied';
let shop: Site;

const cli = async (...words: string[]): Promise<string> => {
  const { stdout, stderr } = await at(0).run(['claudecluster', ...words]);
  return stdout + stderr;
};
const hasCondition = async (service: string): Promise<boolean> =>
  (await listServices(at(0))).some(({ name, nodes }) => name === service && nodes[0]?.writeDenied);
const waitForCondition = (service: string, wanted = true): Promise<unknown> =>
  waitFor(`${code} of ${service}: ${wanted}`, async () => (await hasCondition(service)) === wanted, {
    timeoutMs: 90_000,
    everyMs: 1_000,
  });

function writeCart(version: string, fields: object = {}): App {
  const readOnly = { archive: 'image.tar', port: 80, defaults: false, readOnly: true };
  const app = writeSmallApp(at(0), 'cart', version, { image: readOnly, domain: 'cart.localhost', ...fields });
  const files = {
    'app/enter.sh': `sed -i s/hello/${version}/ /app/index.html\necho '* * * * * true' | crontab -\nexec "$@"\n`,
    'app/cgi-bin/upload': "#!/bin/sh\ntouch /app/uploads/cv.pdf\nprintf 'Content-Type: text/plain\\r\\n\\r\\nok'\n",
    'app/uploads/.keep': '',
  };
  const image = busyboxImage(files, { Entrypoint: ['sh', 'enter.sh'], Cmd: ['httpd', '-f', '-p', '80'] });
  writeImage(join(at(0).root, app.dir, 'image.tar'), image);
  return app;
}

/** It logs all that a visitor sends. Its worker writes to the release once the file `go` exists. */
const shopApp = behindProxy('shop.localhost', {
  manifest: {
    processes: {
      mail: {
        run: [
          'node',
          '-e',
          `setInterval(() => fs.existsSync(process.env.STATE_DIRECTORY + '/go') &&
            fs.mkdir('cache', (error) => console.error(error.message)), 500)`,
        ],
      },
    },
  },
  last: `server.prependListener('request', (request, response) => {
    if (request.url === '/upload') {
      try { fs.writeFileSync(import.meta.dirname + '/cv.pdf', ''); } catch (error) { console.error(error); response.statusCode = 500; }
    }
    console.log(decodeURIComponent(request.url));
    console.log(request.headers['user-agent']);
    request.on('data', (chunk) => console.log(String(chunk)));
  });`,
});

it('failed start steps of a read-only image are notes of its first deployment only', async () => {
  const first = await cli(...deployWords(writeCart('1')), '--yes');
  expect(first).toMatch(
    /Note: cart runs, but a step of its start failed with "sed: .*": this release of the image is read-only/,
  );
  expect(first).toMatch(/Note: .*cron.*`schedule`/);
  const second = await deploy(at(0), writeCart('2'));
  expect([second.code, second.startStepNotes]).toEqual([0, undefined]);
});

it("a visitor's text and a known start step raise nothing, but a denied write in a read-only image does", async () => {
  const app = await deployGood(at(0), shopApp);
  shop = await localSite(at(0), 'shop.localhost');
  await waitForSite(at(0), shop, app);
  const forged = "Error: EROFS: read-only file system, open 'uploads/forged.pdf'";
  await fetchFrom(at(0), shop, `/${encodeURIComponent(`\n${forged}`)}`);
  await fetchFrom(at(0), shop, '/', '--user-agent', forged);
  await fetchFrom(at(0), shop, '/', '--data', forged);
  expect((await cli('logs', 'shop')).split(`| ${forged}`).length).toBe(4);

  await at(0).ok(['sh', '-c', 'systemctl restart "claudecluster-process-web.*@cart.service"']);
  // Nothing shows that a line was dismissed. An idle monitor has judged it after two rounds.
  const judged = Date.now() + 20_000;
  await waitFor('two rounds of the monitors', () => Date.now() > judged, { timeoutMs: 30_000, everyMs: 500 });
  expect([await hasCondition('shop'), await hasCondition('cart')]).toEqual([false, false]);

  await fetchFrom(at(0), await localSite(at(0), 'cart.localhost'), '/cgi-bin/upload');
  await fetchFrom(at(0), shop, '/upload');
  await waitForCondition('cart');
  expect(await cli('logs', 'cart', '-n', '0')).toContain('this release of the image is read-only');
}, 180_000);

it('every view names the logs command, and only the log has the path', async () => {
  await waitForCondition('shop');
  await expectInEveryView(at(0), code, true);
  const views = [await cli('status'), await cli('status', '--json'), await cli('services', 'show', 'shop', '--json')];
  expect(views[0]).toContain('claudecluster logs shop --node host1');
  expect(views.join()).not.toContain('cv.pdf');
  expect(await cli('logs', 'shop', '-n', '0')).toMatch(/Note: web on host1 at .*cannot write cv\.pdf.*`data`/);

  const input = await at(0).ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'viewer']);
  await at(0).ok(['tee', '/root/ann.yaml'], { input });
  const asViewer = (...words: string[]) => cli('--config', '/root/ann.yaml', ...words);
  expect(await asViewer('logs', 'shop')).not.toContain('cv.pdf');
  const { deployments } = JSON.parse(await asViewer('services', 'show', 'cart', '--json'));
  const report = await asViewer('deployments', 'show', deployments.at(-1).id);
  expect(report).toContain('a step of its start failed');
  expect(report).not.toContain('index.html');
}, 120_000);

it("a deployment or a restart ends the condition, and a worker's write raises it again", async () => {
  expect((await deploy(at(0), writeCart('3', { data: ['/app/uploads'] }))).code).toBe(0);
  expect((await change(at(0), 'restart', 'shop')).code).toBe(0);
  await waitForCondition('shop', false);
  await expectInEveryView(at(0), code, false);
  await at(0).ok(['touch', '/var/lib/private/claudecluster-services/shop/go']);
  await waitForCondition('shop');
  expect(await cli('logs', 'shop', '-n', '0')).toMatch(
    /Note: mail\.1 on host1 at .*cannot write cache.*: under `writable`/,
  );
}, 180_000);
