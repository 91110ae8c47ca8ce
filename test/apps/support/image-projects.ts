/** Projects with the Dockerfiles that their generators write, and the base images that these name. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodeVersions } from '../../hosts/support/mirror.ts';
import { cached } from '../../hosts/support/mirror-files.ts';
import { tempDir } from '../../support/temp.ts';
import { buildah, buildImage, debianImage, installing, nodeImage, runInImage } from './image-builder.ts';
import { generateOnce, type Project, projectIn } from './project.ts';

/** A project on this machine, whose shell runs in `image`. It begins as a copy of `template`, or else empty. */
function projectFor(image: string, template?: string): Project {
  const dir = tempDir('project');
  if (template !== undefined) execFileSync('cp', ['-aT', template, dir]);
  return projectIn(dir, { dirOnHost: dir, sh: (script) => runInImage(image, dir, script) });
}

const gems = ['ruby-rails', 'ruby-bundler', 'ruby-rails-propshaft', 'ruby-pg', 'ruby-bootsnap', 'puma', 'tzdata'];
/** Debian lacks the gems of most of these parts. */
const skipped = ['bundle', 'javascript', 'hotwire', 'jbuilder', 'brakeman', 'rubocop', 'test', 'dev-gems', 'git'];
const generateRails = `
  rails new . --name shop --database postgresql --asset-pipeline propshaft ${skipped.map((part) => `--skip-${part}`).join(' ')}
  bundle install --local
  bin/rails active_storage:install
  bin/rails generate model note title:string file:attachment`;

/** Debian's `rails new`. RubyGems is out of reach, so the base image has Debian's gems, and tells Bundler to use them. */
export async function railsProject(): Promise<Project> {
  const ruby = await buildImage(
    'ruby:slim',
    `FROM ${await debianImage()}
${installing(gems)}
ENV LANG=C.UTF-8 BUNDLE_APP_CONFIG=/usr/local/bundle
RUN mkdir /usr/local/bundle && echo 'BUNDLE_PATH__SYSTEM: "true"' > /usr/local/bundle/config
# Debian omits this gem's program.
RUN (echo '#!/usr/bin/ruby'; echo 'require "bootsnap/cli"; exit Bootsnap::CLI.new(ARGV).run') > /usr/bin/bootsnap && chmod +x /usr/bin/bootsnap
`,
  );
  const id = createHash('sha256').update([generateRails, ...gems].join());
  const template = await cached(`rails-${id.digest('hex').slice(0, 12)}`, async (dir) => {
    await runInImage(ruby, dir, generateRails);
  });
  const project = projectFor(ruby, template);
  const dockerfile = project.read('Dockerfile');
  const version = /^ARG RUBY_VERSION=(.+)/m.exec(dockerfile)?.[1] ?? '';
  const base = /^FROM (\S+)/m.exec(dockerfile)?.[1] ?? '';
  await buildah('tag', ruby, base.replace('$RUBY_VERSION', version));
  return project;
}

/** The empty template of Next.js, with the Dockerfile of Fly.io's generator. Its base image uses this machine's npm registry. */
export async function nextProject(): Promise<Project> {
  const context = tempDir('context');
  copyFileSync('/etc/ssl/certs/ca-certificates.crt', join(context, 'ca.pem'));
  const registry = execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8' }).trim();
  const dockerfile = `FROM ${await nodeImage()}
COPY ca.pem /etc/
ENV npm_config_registry=${registry} NODE_EXTRA_CA_CERTS=/etc/ca.pem NEXT_TELEMETRY_DISABLED=1
`;
  const node = await buildImage(`node:${nodeVersions[24].version}-slim`, dockerfile, context);
  // The other templates download fonts during the build.
  const template = await generateOnce(`
    npx --yes create-next-app@16.4.3 . --empty --js --app --no-tailwind --no-eslint --use-npm --disable-git --skip-install --yes
    npm install --package-lock-only
    npx --yes @flydotio/dockerfile@0.7.10
    rm -rf node_modules`);
  return projectFor(node, template);
}

/** An empty project, for which the base image golang:1 exists. */
export async function goProject(): Promise<Project> {
  return projectFor(await buildImage('golang:1', `FROM ${await debianImage()}\n${installing(['golang-go'])}\n`));
}
