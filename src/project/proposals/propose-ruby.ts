/** Proposes a Ruby application, whose gems Bundler installs into the release with Debian's Ruby. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProjectFile } from '../manifest/project.ts';
import type { Framework, Toolchain } from './proposal-parts.ts';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));
const readGemfile = (dir: string): string => readProjectFile(dir, 'Gemfile').replace(/^\s*#.*/gm, '');

/** `names` is a pattern. */
const usesGem = (dir: string, names: string): boolean =>
  new RegExp(`\\bgem[ (]+["'](${names})["']`).test(readGemfile(dir)) ||
  new RegExp(`^ {4}(${names}) \\(`, 'm').test(readProjectFile(dir, 'Gemfile.lock'));

/** By the pattern of gems: the Debian package that they compile against, or load. */
const libraries = {
  'psych|rails': 'libyaml-dev',
  'tzinfo|rails': 'tzdata',
  pg: 'libpq-dev',
  mysql2: 'default-libmysqlclient-dev',
  'trilogy|openssl': 'libssl-dev',
  sqlite3: 'pkgconf',
  'ruby-vips': 'libvips42',
  mini_magick: 'imagemagick',
};

const gemPrograms = 'ruby|rails|rake|rackup|puma|unicorn|thin|falcon|passenger|sidekiq|good_job|clockwork|hanami';
const rubyProcess = new RegExp(`^[\\w-]+ *:(.*[ /])?(bundle|${gemPrograms})( |$)`, 'm');

/** In Sinatra's classic style, the file starts its own server. */
const findSinatraFile = (dir: string): string | undefined =>
  ['app.rb', 'server.rb', 'main.rb', 'web.rb'].find((file) =>
    /^require ["']sinatra["']/m.test(readProjectFile(dir, file)),
  );

/** Projects in other languages have a Gemfile for their tools. */
const isRuby = (dir: string): boolean =>
  has(dir, 'config.ru') ||
  findSinatraFile(dir) !== undefined ||
  (has(dir, 'Gemfile') && rubyProcess.test(readProjectFile(dir, 'Procfile')));

/** Heroku sets these for all processes. Without them, an exception shows visitors the source code. */
export function rubyVariables(dir: string): Record<string, string | number> {
  if (!isRuby(dir)) return {};
  const ofRails = { RAILS_ENV: 'production', RAILS_LOG_TO_STDOUT: 1, RAILS_SERVE_STATIC_FILES: 1 };
  return { RACK_ENV: 'production', ...(has(dir, 'bin/rails') && ofRails) };
}

export function rubyToolchain(dir: string, isUnattended: boolean): Toolchain | null {
  if (!has(dir, 'Gemfile') || !isRuby(dir)) return null;
  const isInstalled = has(dir, 'vendor/bundle') || readProjectFile(dir, '.bundle/config').includes('BUNDLE_PATH');
  if (isUnattended && (isInstalled || !has(dir, 'Gemfile.lock'))) return null;
  const gemfile = readGemfile(dir);
  // A plain installation needs the network even if the project or Debian has every gem.
  const offline = has(dir, 'vendor/cache') ? 'bundle install --local --no-cache' : 'bundle check >/dev/null 2>&1';
  // RubyGems resolves a relative GEM_HOME only if it exists.
  const install = ['mkdir -p $GEM_HOME', `${offline} || bundle install`];
  const needsSource = /\b(gemspec|path|eval_gemfile|require_relative|File|Dir)\b/.test(gemfile);
  const hasAssets = has(dir, 'bin/rails') && usesGem(dir, 'propshaft|sprockets-rails|vite_rails|(web|shaka)packer');
  const isApi = /^\s*config\.api_only = true/m.test(readProjectFile(dir, 'config/application.rb'));
  return {
    install: needsSource ? [] : install,
    build: [
      ...(needsSource ? install : []),
      ...(hasAssets && !isApi
        ? ['SECRET_KEY_BASE=unused bundle exec rails assets:precompile', 'rm -rf tmp/cache']
        : []),
    ],
    packages: [
      ...['ruby-bundler', 'ruby-dev', 'build-essential'],
      ...Object.entries(libraries).flatMap(([gems, name]) => (usesGem(dir, gems) ? name : [])),
      ...(/\b(git(hub)?(:| +["'=])|gemspec\b)/.test(gemfile) ? ['git'] : []),
    ],
    // Unlike BUNDLE_PATH, this lets a project use Debian's gems too.
    env: { GEM_HOME: 'vendor/gem-home', BUNDLE_WITHOUT: 'development:test' },
    locate: (command) => command.replace(new RegExp(`^(${gemPrograms})(?= |$)`), 'bundle exec $1'),
  };
}

function serverOf(dir: string): string {
  if (has(dir, 'Gemfile') && !usesGem(dir, 'puma')) {
    if (usesGem(dir, 'unicorn')) return 'unicorn --listen 0.0.0.0:$PORT';
    return has(dir, 'bin/rails') ? 'rails server -p $PORT' : 'rackup --host 0.0.0.0 -p $PORT';
  }
  return has(dir, 'bin/rails') && has(dir, 'config/puma.rb') ? 'puma -C config/puma.rb' : 'puma -p $PORT';
}

const withoutDot = "`run` has no ./, so that Rails' entrypoint leaves migrations to `releaseCommand`.";
const withoutThruster = {
  of: /\bthrust\b/,
  run: 'bin/rails server',
  note: '`run` skips Thruster, which would pass the check before Rails has started. With a path in `health`, you can keep it.',
};

export function detectRuby(dir: string, line: string, isSource: boolean, domain?: string): Framework | null {
  const file = has(dir, 'config.ru') ? 'config.ru' : findSinatraFile(dir);
  if (file === undefined) return null;
  const notes: string[] = [];
  if (!has(dir, 'Gemfile.lock'))
    notes.push(
      `There is no Gemfile.lock, so ${isSource ? 'the build takes the newest gems' : 'the proposal installs no gems'}. Run \`bundle lock\`.`,
    );
  if (line === '' && !usesGem(dir, 'puma|unicorn|thin|falcon|webrick'))
    notes.push('The Gemfile names no web server. Run `bundle add puma rackup`.');
  if (file !== 'config.ru')
    return { name: 'Sinatra', port: 4567, start: `bundle exec ruby ${file}${domain ? ' -o 127.0.0.1' : ''}`, notes };
  const start = `bundle exec ${serverOf(dir)}`;
  if (!has(dir, 'bin/rails')) return { name: 'Rack', port: 9292, start, notes };

  const hasCheck = readProjectFile(dir, 'config/routes.rb').includes('rails/health#show');
  // A source lacks the key, because git ignores it.
  const key = ['config/credentials/production.key', 'config/master.key'].find((path) => has(dir, path));
  const secret = key === undefined ? 'SECRET_KEY_BASE' : 'RAILS_MASTER_KEY';
  if (isSource)
    notes.push(`Set the secret ${secret} to ${key ? `the content of ${key}` : 'the output of `bin/rails secret`'}.`);
  return {
    name: 'Rails',
    port: 3000,
    start,
    fields: { ...(hasCheck && { health: '/up' }), ...(isSource && { requires: [secret] }), writable: ['tmp'] },
    // Unlike db:migrate, it also creates the databases for the cache and the queue.
    migrate: `bin/rails db:${usesGem(dir, 'solid_(cache|queue|cable)') ? 'prepare' : 'migrate'}`,
    inImage: {
      replacements: [
        ...(hasCheck ? [] : [withoutThruster]),
        { of: /^\.\/bin\/thrust \.\/bin\/rails server$/, run: 'bin/thrust bin/rails server', note: withoutDot },
        { of: /^\.\/bin\/rails server$/, run: 'bin/rails server', note: withoutDot },
      ],
      extras: {
        ...(has(dir, 'storage') && { data: 'storage' }),
        ...(has(dir, 'config/database.yml') && { releaseCommand: 'bin/rails db:prepare' }),
      },
    },
    notes,
  };
}
