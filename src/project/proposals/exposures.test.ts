import { afterAll, describe, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type Manifest, parseManifest } from '../manifest/manifest.ts';
import { proposeImage } from './image/propose-image.ts';
import { type Proposal, proposeManifest } from './propose.ts';

type Files = Record<string, string>;

const root = tempDir('exposures');
afterAll(() => removeDir(root));

async function proposalOf(files: Files, domain: string[]): Promise<Proposal | null> {
  const dir = writeProject(root, files);
  if ('Dockerfile' in files) return proposeImage(dir, 'Dockerfile', { domain });
  return proposeManifest(dir, { build: { isUnattended: false }, domain });
}

const propose = async (files: Files, ...domain: string[]): Promise<Manifest> =>
  parseManifest((await proposalOf(files, domain))?.text ?? '');
const hasPassword = async (files: Files): Promise<boolean> =>
  (await propose(files, 'shop.test')).access?.password !== undefined;

const node = (name: string, start?: string): Files => ({
  'package.json': JSON.stringify({ scripts: { start }, dependencies: { [name]: '1' } }),
});
const nodeRed = (settings: string): Files => ({
  ...node('node-red'),
  'settings.js': `module.exports = {\n${settings}\n}`,
});
const django = (settings: string): Files => ({
  'manage.py': 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")',
  'requirements.txt': 'django',
  'shop/wsgi.py': '',
  'shop/settings.py': settings,
});
const python = (web: string, code: string): Files => ({
  Procfile: `web: ${web}`,
  'requirements.txt': 'flask\ngunicorn\nuvicorn',
  'app.py': code,
});
const flask = 'app = Flask(__name__)\nif __name__ == "__main__":\n    app.run(host="0.0.0.0", debug=True)';
const login = 'adminAuth: { type: "credentials", users: [{ permissions: "*" }] },';
const readsDebug = 'DEBUG = os.getenv("DEBUG") == "1"';
const copiesAll = 'FROM python\nCOPY . .\nCMD gunicorn shop.wsgi\n';

describe('a proposal with a domain', () => {
  it.each([
    ['DEBUG = True', true],
    ['DEBUG = False  # in production', false],
    ['', false],
    ['# DEBUG = True\nTEMPLATE_DEBUG = True', false],
    ['DEBUG = True\nDEBUG = False', false],
    ['DEBUG = True\nif IS_HEROKU:\n    DEBUG = False', true],
    ['if not IS_HEROKU:\n    DEBUG = True', true],
    [readsDebug, false],
    ['DEBUG = os.environ.get("DJANGO_DEBUG", "") != "False"', true],
    ['DEBUG = os.environ.get("DEBUG", "True") == "True"', true],
    ['DEBUG = os.getenv("DEBUG", "False").lower() in ("true", "1")', false],
    ['DEBUG = os.getenv("ENV", "dev") == "dev"', true],
    ['DEBUG = os.getenv("DEBUG", "False")', true],
    ['DEBUG = bool(os.getenv("DEBUG", "0"))', true],
    ['DEBUG = bool(int(os.getenv("DEBUG", "0")))', false],
    ['DEBUG = bool(os.environ.get("DEBUG", default=0))', false],
    ['DEBUG = not os.getenv("PRODUCTION")', true],
    ['DEBUG = os.getenv("DEBUG") or True', true],
    ['DEBUG = "RENDER" not in os.environ', true],
    ['DEBUG = "DEBUG" in os.environ', false],
    ['DEBUG = env.bool("DJANGO_DEBUG", False)', false],
    ['DEBUG = config("DEBUG", default=True, cast=bool)', true],
    ['DEBUG = config("DEBUG", cast=bool, default=False)', false],
    ['env = environ.Env(DEBUG=(bool, True))\nDEBUG = env("DEBUG")', true],
    ['env = environ.Env(\n    DEBUG=(bool, False)\n)\nDEBUG = env("DEBUG")', false],
    ['DEBUG = is_development()', true],
  ])('for Django with %j has a password: %s', async (settings, isExposed) => {
    expect(await hasPassword(django(settings))).toBe(isExposed);
  });

  const production = {
    ...django('DEBUG = True'),
    'shop/wsgi.py': 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.production")',
  };
  it.each([
    ['Django with imported DEBUG', { ...production, 'shop/production.py': 'from .settings import *' }, true],
    [
      'Django that overrides it',
      { ...production, 'shop/production.py': 'from .settings import *\nDEBUG = False' },
      false,
    ],
    ['Django with DEBUG in its command', { ...django(readsDebug), Procfile: 'web: DEBUG=1 gunicorn shop.wsgi' }, true],
    ['Django with DEBUG in its image', { ...django(readsDebug), Dockerfile: `${copiesAll}ENV DEBUG=1` }, true],
    ['Django with a copied .env', { ...django(readsDebug), Dockerfile: copiesAll, '.env': 'DEBUG=1' }, true],
    [
      'Django with an ignored .env',
      { ...django(readsDebug), Dockerfile: copiesAll, '.env': 'DEBUG=1', '.dockerignore': '.env' },
      false,
    ],
    [
      'Django in a subdirectory',
      {
        Procfile: 'web: gunicorn --chdir src shop.wsgi',
        'requirements.txt': 'gunicorn',
        'src/shop/wsgi.py': production['shop/wsgi.py'],
        'src/shop/production.py': 'DEBUG = True',
      },
      true,
    ],
    [
      'Django whose module is computed',
      { ...django('INSTALLED_APPS = []\nDEBUG = True'), 'manage.py': '', Procfile: 'web: gunicorn shop.wsgi' },
      true,
    ],
    ['Node-RED', node('node-red'), true],
    ['Node-RED with a login', nodeRed(login), false],
    ['Node-RED with a login in comments', nodeRed(`// ${login}\n/* ${login} */`), true],
    ['Node-RED with guests', nodeRed('adminAuth: { default: { permissions: "read" } }'), true],
    ['Node-RED that does not load its settings', { ...nodeRed(login), ...node('node-red', 'node-red') }, true],
    ['Node-RED without its editor, but with its API', nodeRed('disableEditor: true'), true],
    ['Node-RED without both', nodeRed('httpAdminRoot: false'), false],
    ['the image of Node-RED', { Dockerfile: 'FROM nodered/node-red:5' }, true],
    [
      'that image with a login',
      { ...nodeRed(login), Dockerfile: 'FROM nodered/node-red\nCOPY settings.js /data/' },
      false,
    ],
    ["Flask's debugger", python('python app.py', flask), true],
    ['the same file under gunicorn', python('gunicorn app:app', flask), false],
    ['Flask with --debug', { Dockerfile: 'FROM python\nCMD ["flask", "run", "--debug"]' }, true],
    ['FastAPI with debug', python('uvicorn app:app', 'app = FastAPI(debug=True)'), true],
    ['Laravel with APP_DEBUG', { Dockerfile: 'FROM php\nENV APP_DEBUG=true' }, true],
    ['Rails in development', { Dockerfile: 'FROM ruby\nENV RAILS_ENV="development"' }, true],
    ['Vite in an image', { ...node('vite', 'vite --host'), Dockerfile: 'FROM node\nCMD npm start' }, true],
    ['Prisma Studio', node('prisma', 'prisma studio'), true],
    ['Flower', { Dockerfile: 'FROM python\nCMD celery -A shop flower' }, true],
    ['Flower with a login', { Dockerfile: 'FROM python\nCMD celery flower --basic-auth=$LOGIN' }, false],
    ['n8n', node('n8n', 'n8n start'), true],
    ['WordPress', { Dockerfile: 'FROM docker.io/library/wordpress:6' }, true],
    ['nginx', { Dockerfile: 'FROM nginx' }, false],
    ['Express', { ...node('express'), 'server.js': '' }, false],
  ])('for %s has a password only if it needs one', async (_, files, isExposed) => {
    expect(await hasPassword(files)).toBe(isExposed);
  });

  it.each([{ 'index.html': '' }, { ...node('express'), 'server.js': '' }, { Dockerfile: 'FROM nginx' }])(
    'under .internal has a password for %j',
    async (files) => {
      expect((await propose(files, 'wiki.internal')).access).toEqual({ password: 'ACCESS_PASSWORD' });
    },
  );

  it('gives the reason in the manifest, and the command that sets the password', async () => {
    const { text, notes = [] } = (await proposalOf(node('node-red'), ['flows.test'])) ?? {};
    expect(text).toMatch(/^access: \{password: ACCESS_PASSWORD} # Node-RED's editor/m);
    expect(notes.join()).toMatch(/claudecluster secrets set \S+ ACCESS_PASSWORD/);
  });
});

describe('a proposal without a domain', () => {
  it.each([
    [node('node-red'), 'uiHost=127.0.0.1'],
    [node('node-red', 'node node_modules/node-red/red.js'), 'red.js -D uiHost=127.0.0.1'],
    [django('DEBUG = True'), '--bind 127.0.0.1:$PORT'],
    [{ ...django('DEBUG = True'), Procfile: 'web: gunicorn shop.wsgi -b 0.0.0.0:8000' }, '-b 127.0.0.1:8000'],
    [python('uvicorn app:app --host 0.0.0.0', 'app = FastAPI(debug=True)'), '--host 127.0.0.1'],
  ])('for %j listens on loopback', async (files, option) => {
    const { run, port, internal } = await propose(files);
    expect([run.join(' '), port, internal]).toEqual([expect.stringContaining(option), expect.any(Number), undefined]);
  });

  it.each([
    python('python app.py', flask),
    node('node-red', 'node-red -D uiHost=0.0.0.0'),
    { ...django('DEBUG = True'), Procfile: 'web: sh start.sh', 'start.sh': 'gunicorn shop.wsgi' },
  ])('for %j, whose address it cannot choose, is internal', async (files) => {
    expect((await propose(files)).internal).toBe(true);
  });

  it('for an image publishes no port', async () => {
    expect(await propose({ Dockerfile: 'FROM nodered/node-red' })).toMatchObject({ internal: true, port: null });
  });

  it.each([django('DEBUG = False'), nodeRed(login)])('for the harmless %j stays reachable', async (files) => {
    const { run, internal } = await propose(files);
    expect([run.join(' '), internal]).toEqual([expect.not.stringContaining('127.0.0.1'), undefined]);
  });
});

it.each([
  ['SECRET_KEY = "django-insecure-abc"', true],
  ['SECRET_KEY = "abc"\nSECRET_KEY = os.environ["SECRET_KEY"]', false],
])("a note names the key of Django's settings %j: %s", async (settings, isNamed) => {
  expect((await proposalOf(django(settings), []))?.notes.join().includes('SECRET_KEY')).toBe(isNamed);
});
