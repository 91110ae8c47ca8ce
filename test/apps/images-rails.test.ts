/**
 * Debian's `rails new` runs from its own Dockerfile. The tests of one Debian continue from each other,
 * and visitors read from the database until the server is lost.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Host } from '../hosts/support/host.ts';
import { patience } from '../support/patience.ts';
import { startBucket } from '../support/s3.ts';
import { railsProject } from './support/image-projects.ts';
import { type ImageSite, startImageSite } from './support/image-site.ts';
import type { Project } from './support/project.ts';

const manifest = `name: shop
image: {dockerfile: Dockerfile}
run: bin/rails server
health: /up
domain: shop.test
requires: [RAILS_MASTER_KEY]
database: postgres
releaseCommand: bin/rails db:prepare
rehearse: true
data: [storage]
`;

const routes = `$&
  resources :notes, only: [:index, :create]
  get "version" => "notes#version"`;

const controller = `class NotesController < ActionController::API
  def index = render(json: Note.order(:id).map { |note| [note.title, note.file.download] })
  def create = Note.create!(params.permit(:title, :file))

  def version
    Note.last
    render plain: "1.0.0\\n"
  end
end
`;

describe.each(['13', '12'])('Rails from its Dockerfile on Debian %s', { timeout: 900_000 * patience }, (debian) => {
  let site: ImageSite;
  let project: Project;
  let server: Host;
  const uploaded: [title: string, content: string][] = [];
  const visited = (work: () => Promise<unknown>): Promise<string[]> =>
    site.whileVisited('https://shop.test/version', work);

  /** Uploads one more file, and expects all earlier rows and files too. */
  async function expectServing(version: string): Promise<void> {
    const curl = site.curl(server);
    const content = `file ${uploaded.length}`;
    await site.type(
      `printf '${content}' | ${curl} -F title=${version} -F 'file=@-;filename=a.txt' https://shop.test/notes`,
    );
    uploaded.push([version, content]);
    expect(JSON.parse(await site.type(`${curl} https://shop.test/notes`))).toEqual(uploaded);
    expect(await site.type(`${curl} https://shop.test/version`)).toBe(`${version}\n`);
  }

  beforeAll(async () => {
    project = await railsProject();
    // The only edit of the Dockerfile: RubyGems is out of reach.
    project.replace('Dockerfile', 'RUN bundle install', '$& --local');
    project.write('claudecluster.yaml', manifest);
    project.replace('config/routes.rb', 'routes.draw do', routes);
    project.write('app/controllers/notes_controller.rb', controller);
    site = await startImageSite([debian, debian]);
    server = site.fleet.hosts[0] as Host;
    for (const host of site.fleet.hosts) await offerPackages(host, ['postgresql'], debian);
  }, 900_000 * patience);
  afterAll(() => site?.fleet.stop());

  it('serves uploads and compiled assets after the first deployment', async () => {
    await site.type(
      `mkdir shop; cd shop; echo "$MANIFEST" > claudecluster.yaml; claudecluster setup root@host1 --yes
      printf %s "$KEY" | claudecluster secrets set shop RAILS_MASTER_KEY --yes; rm -r ~/shop`,
      { MANIFEST: manifest, KEY: project.read('config/master.key') },
    );
    await site.deploy(project, '1.0.0');
    await site.type('claudecluster domains export-ca > ca.pem');
    await expectServing('1.0.0');
    const style = /application-\w+\.css/.exec(await site.type('claudecluster run shop -- ls public/assets'))?.[0];
    expect(await site.type(`${site.curl()} --head https://shop.test/assets/${style}`)).toContain('text/css');
    expect(await site.type('claudecluster logs shop')).toContain('Started POST "/notes"');
  });

  it('rehearses a migration with both releases, and deploys it', async () => {
    await project.sh('bin/rails generate migration AddDoneToNotes done:boolean');
    project.replace('app/controllers/notes_controller.rb', '1.0.0', '2.0.0');
    const versions = await visited(async () => {
      expect(await site.deploy(project, '2.0.0')).toMatch(/✓ releaseCommand.*✓ 2.0.0 answers.*✓ 1.0.0 answers/s);
      await expectServing('2.0.0');
    });
    expect(versions).toEqual(['1.0.0', '2.0.0']);
  });

  it('keeps the running release when the new one crashes, and shows why', async () => {
    // Only the server loads all classes, so the migration passes.
    project.replace('app/models/note.rb', 'ApplicationRecord', 'AplicationRecord');
    const cause = 'uninitialized constant AplicationRecord';
    const versions = await visited(async () => {
      expect(await site.deploy(project, '3.0.0', 3)).toContain(cause);
      expect(await site.deploy(project, '3.0.0 --skip-rehearsal', 4)).toContain(cause);
      await expectServing('2.0.0');
    });
    expect(versions).toEqual(['2.0.0']);
  });

  it('rolls back from a machine without a builder', async () => {
    const versions = await visited(async () => {
      await site.type('claudecluster rollback shop --yes');
      await expectServing('1.0.0');
    });
    expect(versions).toEqual(['1.0.0', '2.0.0']);
  });

  it("opens a console in a terminal, through the image's entrypoint and as its user", async () => {
    const inTerminal = [
      'script',
      '-qec',
      'stty rows 40 cols 200; claudecluster run shop -- bin/rails console',
      '/dev/null',
    ];
    const [file, ...args] = site.laptop.command(inTerminal, { env: { TERM: 'dumb' } });
    const patiently = { timeout: 60_000 * patience };
    await visited(async () => {
      const terminal = spawn(file, args);
      const ended = once(terminal, 'close');
      let output = '';
      terminal.stdout.on('data', (chunk) => (output += chunk));
      onTestFinished(() => console.log(output));
      await expect.poll(() => output, patiently).toMatch(/shop\(.*prod.*\)>/);
      terminal.stdin.write('puts [Note.count, Etc.getpwuid.name, STDIN.tty?, ENV["LD_PRELOAD"]].join(" "); exit\r');
      expect(await ended).toEqual([0, null]);
      expect(output).toMatch(new RegExp(`${uploaded.length} rails true /usr/lib/.*jemalloc`));
    });
  });

  it("runs the host's psql with --outside", async () => {
    const query = 'SELECT count(*) FROM notes WHERE done IS NULL';
    await visited(async () => {
      const rows = await site.type(`claudecluster run shop --outside -- psql -Atc '${query}' 2> /dev/null`);
      expect(rows).toBe(`${uploaded.length}\n`);
      expect(await site.type('claudecluster run shop --outside -- cat /etc/debian_version')).toMatch(
        new RegExp(`^${debian}\\.`, 'm'),
      );
    });
  });

  it('returns on a new server with its rows and files, without a registry or a builder', async () => {
    const bucket = await startBucket(site.fleet);
    onTestFinished(bucket.stop);
    const repository = `--repository ${bucket.url}/shop --restore-file shop.restore`;
    await visited(async () => {
      await site.type(`claudecluster snapshots setup shop ${repository} --yes`, bucket.env);
      await site.type('claudecluster snapshots save shop; claudecluster services');
    });

    await server.cutPower();
    rmSync(join(site.laptop.home, '.config/claudecluster'), { recursive: true });
    server = site.fleet.hosts[1] as Host;
    await site.type('claudecluster setup root@host2 --name new --yes');
    await site.type('claudecluster snapshots restore shop --from shop.restore --yes');
    await site.type('claudecluster domains export-ca > ca.pem');
    await expectServing('1.0.0');
    await site.type('claudecluster snapshots save shop');
    expect(await site.type('claudecluster snapshots test shop --json')).toMatch(/"started": ?true/);
    expect(await server.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  });
});
