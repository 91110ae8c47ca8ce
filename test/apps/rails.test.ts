/** A Rails API with a generated resource, as a Rack application under Puma with two workers. */
import { expect } from 'vitest';
import { describeLifecycle } from './support/lifecycle.ts';
import { debianProject } from './support/project.ts';

const routes = `$&
  get "version", to: proc { [200, {}, ["1.0.0"]] }
  get "up", to: proc { [200, {}, []] } if Rails.version < "7.1"`;

const titles: string[] = [];

describeLifecycle({
  section: 'Rails and other Rack applications',
  debianPackages: ['ruby-rails', 'bundler', 'puma', 'ruby-sqlite3'],
  async create(host) {
    const skipped = ['git', 'test', 'listen', 'bundle', 'docker', 'brakeman', 'rubocop', 'ci'];
    const project = await debianProject(
      host,
      `rails new . --api --minimal ${skipped.map((part) => `--skip-${part}`).join(' ')}
      sed -i '/gem .byebug/d' Gemfile    # a debugger, which the hosts do not have
      bundle install --local
      bin/rails generate scaffold note title:string`,
    );
    project.write('.env', `RAILS_MASTER_KEY=${project.read('config/master.key')}\n`);
    return project;
  },
  versions: {
    '1.0.0': (project) => project.replace('config/routes.rb', 'routes.draw do', routes),
    async '2.0.0'(project) {
      project.replace('config/routes.rb', '1.0.0', '2.0.0');
      await project.sh('bin/rails generate migration AddDoneToNotes done:boolean');
    },
    // Only the server loads all classes, so the migration passes.
    '3.0.0': (project) => project.replace('app/models/note.rb', 'ApplicationRecord', 'AplicationRecord'),
  },
  cause: /uninitialized constant AplicationRecord/,
  logLine: /Started POST "\/notes"/,
  async expectServing(request, version, step) {
    expect(await request('/version')).toMatchObject({ status: 200, body: version });
    expect((await request('/notes', { form: { 'note[title]': step } })).status).toBe(201);
    titles.push(step);
    // The database outlives every release, and a rollback does not undo the migration.
    const notes = titles.map((title) => ({ title, ...(step !== 'first' && { done: null }) }));
    expect(JSON.parse((await request('/notes')).body)).toMatchObject(notes);

    // The production settings are in force.
    expect((await request('/notes', { headers: { Host: 'localhost' } })).status).toBe(403);
    expect((await request('/version')).headers).toHaveProperty('strict-transport-security');
  },
});
