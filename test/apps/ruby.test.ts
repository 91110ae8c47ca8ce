/** Rails and Sinatra from Debian's gems, with the manifests that `deploy` proposes. */
import { expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { proposedProject } from './support/proposed-project.ts';

const { at } = useHosts(1, {
  privateNetworks: true,
  // Debian 12 has no Propshaft.
  debians: ['13'],
  also: [
    ...['haproxy', 'git', 'ruby-bundler', 'ruby-dev', 'build-essential', 'libyaml-dev', 'tzdata', 'pkgconf'],
    ...['rails', 'ruby-rails-propshaft', 'ruby-sinatra'],
  ],
});

it('a new Rails application goes from the proposal through a change to a rollback', async () => {
  const project = await proposedProject(at(0), 'notes');
  // Debian lacks the gems of these parts.
  const skipped = ['bundle', 'javascript', 'hotwire', 'brakeman', 'rubocop'];
  await project.sh(`export HOME=/root
    rails new . --asset-pipeline propshaft ${skipped.map((part) => `--skip-${part}`).join(' ')}
    bundle install --local
    bin/rails generate scaffold note title:string`);
  await project.acceptProposal();
  // The proposal's notes ask for both.
  project.replace('config/database.yml', /# database: .*/, 'database: storage/production.sqlite3');
  await project.sh('claudecluster secrets set notes RAILS_MASTER_KEY --yes < config/master.key');
  await project.cli('deploy --yes');
  const cookies = ['-b', '/root/cookies', '-c', '/root/cookies'];
  const token = /name="authenticity_token" value="([^"]+)/.exec(await project.visit('/notes/new', ...cookies))?.[1];
  await project.visit('/notes', ...cookies, '-d', `note[title]=Milk&authenticity_token=${token}`);
  expect(await project.visit('/notes')).toMatch(/<h1>Notes.*Milk/s);

  const [stylesheet = ''] = /\/assets\/application-\w+\.css/.exec(await project.visit('/notes')) ?? [];
  expect(await project.visit(stylesheet, '--head')).toContain('text/css');

  project.replace('app/views/notes/index.html.erb', '<h1>Notes', '<h1>Done: <%= Note.where(done: true).count %>');
  await project.sh('bin/rails generate migration AddDoneToNotes done:boolean');
  expect.soft(await project.cli('deploy --yes')).toContain('reusing the result of `install`');
  expect(await project.visit('/notes')).toMatch(/<h1>Done: 0.*Milk/s);

  await project.cli('rollback notes --yes');
  expect(await project.visit('/notes')).toMatch(/<h1>Notes.*Milk/s);
  expect(await project.cli('logs --lines 10000')).not.toMatch(/EROFS|EACCES|EPERM|read-only/i);

  project.replace('Gemfile', /^ruby .*|^$/m, 'ruby "9.0.0"');
  expect(await project.cli('deploy --yes', 3)).toContain('Ruby 9.0.0 (Gemfile)');
});

it('a Sinatra application from Heroku runs in production, with a gem that the host has compiled', async () => {
  const project = await proposedProject(at(0), 'hello');
  project.write('gem/extconf.rb', 'require "mkmf"; create_makefile "answer"');
  project.write(
    'gem/answer.c',
    '#include <ruby.h>\nvoid Init_answer(void) { rb_define_global_const("ANSWER", INT2FIX(42)); }',
  );
  project.write(
    'gem/answer.gemspec',
    'Gem::Specification.new("answer", "1") { |s| s.summary = s.author = "a"; s.files = ["answer.c"]; s.extensions = ["extconf.rb"] }',
  );
  project.write('Gemfile', 'source "https://gems.test"\ngem "sinatra"\ngem "puma"\ngem "answer"\n');
  project.write(
    'config.ru',
    'require "sinatra"\nrequire "answer"\nget("/") { "#{settings.environment} #{ANSWER}" }\nrun Sinatra::Application',
  );
  project.write('Procfile', 'web: puma -p $PORT');
  await project.sh(`export HOME=/root GEM_HOME=/root/gems
    mkdir -p vendor/cache
    gem -C gem build -o ../vendor/cache/answer-1.gem
    rm -r gem
    bundle install --local --no-cache`);
  await project.cli('deploy --yes --domain hello.test');
  expect(await project.visit('/')).toBe('production 42');

  project.replace('claudecluster.yaml', /^run: .*/m, 'run: [sh, -c, convert]');
  expect(await project.cli('deploy --yes', 4)).toContain('`packages`');
});
