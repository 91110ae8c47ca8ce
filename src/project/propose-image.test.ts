import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../test/support/project.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { parseManifest } from './manifest.ts';
import { proposeImage } from './propose-image.ts';

const root = tempDir('propose-image');
afterAll(() => removeDir(root));

function propose(files: Record<string, string>): object {
  const { text } = proposeImage(writeProject(root, files), 'Dockerfile', {
    domain: ['shop.example.com'],
    accepted: ['database', 'releaseCommand'],
  });
  expect(parseManifest(text)).toMatchObject({ image: {}, domain: ['shop.example.com'] });
  const { name: _name, image: _image, domain: _domain, ...fields } = parse(text);
  return fields;
}

it('the Dockerfile of Rails is proposed without Thruster, and with its storage and a rehearsed migration', () => {
  expect(
    propose({
      Dockerfile:
        'FROM ruby AS base\nWORKDIR /rails\nFROM base\nVOLUME /rails/storage\nEXPOSE 80\nCMD ["./bin/thrust", "./bin/rails", "server"]\n',
      Gemfile: 'gem "rails"\ngem "pg"\n',
      'config.ru': '',
      'bin/rails': '',
      'config/routes.rb': 'get "up" => "rails/health#show"',
      'config/master.key': '',
      'config/database.yml': '',
      'storage/.keep': '',
    }),
  ).toEqual({
    run: 'bin/rails server',
    health: '/up',
    requires: ['RAILS_MASTER_KEY'],
    database: 'postgres',
    releaseCommand: 'bin/rails db:prepare',
    rehearse: true,
    data: ['storage'],
    writable: ['tmp'],
  });
});

it.each([
  ['EXPOSE 8080/tcp\r\nVOLUME ["/data/", "/tmp", "$HOME"]\r\n', {}, { port: 8080, data: ['/data'] }],
  ['EXPOSE 9000\nVOLUME /cache\nFROM scratch\nENV PORT=8080\nEXPOSE 8080', {}, {}],
  ['CMD ["fastapi", "run", \\\n "--port", "80"]', {}, { run: 'fastapi run --port $PORT' }],
  ['EXPOSE 80', {}, {}],
  ['CMD httpd -p 127.0.0.1:8081', {}, { port: 8081 }],
  ['EXPOSE 3000\nCMD node app.js', { 'app.js': 'listen(process.env.PORT)' }, {}],
  ['EXPOSE 3000', { 'package.json': '{"dependencies": {"next": "16"}}' }, { health: '/', writable: ['.next'] }],
  [
    'CMD gunicorn -b :8001 shop.wsgi',
    { 'manage.py': 'setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")' },
    { health: '/', port: 8001, releaseCommand: 'python manage.py migrate' },
  ],
])('a Dockerfile with %j and %j is proposed with %j', (lines, files, fields) => {
  expect(propose({ Dockerfile: `FROM base\n${lines}`, ...files })).toEqual(fields);
});
