/**
 * Runs every command that a proposal has for Python. The projects come from the generators of uv and Poetry, under a
 * newer Python than the host's. In place of PyPI, a mirror has wheels of Debian's packages, and `pip install uv` and
 * `pip install poetry` find wheels that start conda-forge's programs.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { findProgram } from '../../scripts/lib/setup.js';
import { useHosts } from '../hosts/support/cluster.ts';
import { startMirror } from '../hosts/support/mirror.ts';
import { cache } from '../hosts/support/tree.ts';
import { zipOf } from '../support/zip.ts';

const versions = { uv: '0.12.21', poetry: '2.5.1', python: '3.14' };
const wheels = ['django', 'flask', 'gunicorn', 'fastapi', 'uvicorn', 'poetry-core'].map((name) => `python3-${name}`);
/** A build sees /usr. */
const tools = '/usr/local/conda';
const [uv, poetry] = [`${tools}/bin/uv`, `${tools}/bin/python -m poetry`];

const { at, fleet } = useHosts(1, { also: ['python3-venv', 'libarchive-tools'] });
let index: string;

function installTools(): string {
  const prefix = join(cache, `uv-${versions.uv}-poetry-${versions.poetry}`);
  if (existsSync(join(prefix, 'bin/poetry'))) return prefix;
  if (!findProgram('micromamba')) throw new Error('this test takes uv and Poetry from conda-forge: install micromamba');
  const specs = Object.entries(versions).map((pair) => pair.join('='));
  execFileSync('micromamba', ['create', '-qy', '-p', prefix, '-c', 'conda-forge', ...specs]);
  return prefix;
}

const wheelOf = (name: string, command: string): Buffer =>
  zipOf(
    { name: `${name}-1.data/scripts/${name}`, text: `#!/bin/sh\nexec ${command} "$@"\n`, mode: 0o100755 },
    { name: `${name}-1.dist-info/METADATA`, text: `Metadata-Version: 2.1\nName: ${name}\nVersion: 1\n` },
    { name: `${name}-1.dist-info/WHEEL`, text: 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\n' },
    { name: `${name}-1.dist-info/RECORD` },
  );

beforeAll(async () => {
  const { root } = at(0);
  execFileSync('cp', ['-a', installTools(), join(root, tools)]);
  for (const [name, command] of Object.entries({ uv, poetry }))
    writeFileSync(join(root, tools, `${name}-1-py3-none-any.whl`), wheelOf(name, command));
  const mirror = await startMirror({ fleet: fleet(), node: [], wheels: [...wheels, 'libjs-jquery'] });
  index = mirror.env.PIP_INDEX_URL ?? '';
  await mirror.configure(at(0));
  appendFileSync(join(root, 'etc/claudecluster/build.env'), `PIP_FIND_LINKS=${tools}\nUV_DEFAULT_INDEX=${index}\n`);
  return mirror.stop;
});

/** Returns a shell in a new project. Its service is removed after the test, which frees the port. */
function shellIn(name: string): (script: string, exitCode?: number) => Promise<string> {
  onTestFinished(async () => void (await at(0).run(['claudecluster', 'services', 'remove', name, '--yes'])));
  const start = `exec 2>&1; mkdir -p /root/${name}; cd /root/${name}
    export HOME=/root PATH=${tools}/bin:$PATH UV_DEFAULT_INDEX=${index} UV_PYTHON_DOWNLOADS=never`;
  return async (script, exitCode = 0) => {
    const { code, stdout } = await at(0).run(['sh', '-ec', `${start}\n${script}`], { timeoutMs: 300_000 });
    console.log(`$ ${script}\n${stdout}`);
    expect(code, stdout).toBe(exitCode);
    return stdout;
  };
}

const deploy = 'claudecluster deploy --yes';
const get = (port: number, path = '/'): Promise<string> =>
  at(0).ok(['curl', '-fsS', `http://127.0.0.1:${port}${path}`]);
const wsgi = `def app(_, start): start("200 OK", []); return [b"hello"]`;
const appOf = (name: string): string =>
  `from ${name.toLowerCase()} import ${name}\napp = ${name}(${name === 'Flask' ? '__name__' : ''})\napp.get("/")(lambda: "hello")`;

/** Expects the refusal, and does what it says. */
async function allowHostsPython(sh: ReturnType<typeof shellIn>, tool: string): Promise<void> {
  const refusal = await sh(deploy, 3);
  expect(refusal).toMatch(/seen: +Python 3\.1[13]\.\d+ on host1\n +wanted: Python >=3\.14/);
  expect(refusal).not.toContain('Building');
  await sh(`sed -i 's/^requires-python.*/${/write `(.*?)`/.exec(refusal)?.[1]}/' pyproject.toml; ${tool} lock`);
}

it("a project from `uv init` is refused early, and runs with the host's Python after the advised change", async () => {
  const sh = shellIn('with-uv');
  await sh(`${uv} init --vcs none; ${uv} lock; echo '${appOf('Flask')}' > app.py`);
  await allowHostsPython(sh, uv);
  const output = await sh(`${uv} add --no-sync flask; ${deploy}`);
  expect(output).toContain('.python-version names Python 3.14');
  expect(output).not.toContain('in its home');
  expect(await get(8000)).toBe('hello');
  expect(await sh('claudecluster run -- .venv/bin/with-uv')).toContain('Hello from with-uv');
  expect(await sh(`echo >> app.py; ${deploy} --dry-run`)).toContain('reusing the result of `install`');
});

it('an unchanged project from `uv init`, which has no lock file, builds', async () => {
  const output = await shellIn('no-lock')(`${uv} init --vcs none --python /usr/bin/python3; ${deploy} --dry-run`);
  expect(output).toMatch(/uv sync --no-dev.*Built release/s);
});

it('a project from `poetry new` is refused early, and imports its own package after the advised change', async () => {
  const sh = shellIn('with-poetry');
  await sh(`${poetry} new .; ${poetry} source add mirror ${index}; ${poetry} add --lock gunicorn
    echo '${wsgi}' > src/with_poetry/web.py; echo 'web: poetry run gunicorn with_poetry.web:app' > Procfile`);
  await allowHostsPython(sh, poetry);
  expect(await sh(deploy)).not.toContain('in its home');
  expect(await get(3000)).toBe('hello');
});

it('FastAPI from `poetry init`, which is no package, gets its server', async () => {
  const sh = shellIn('no-package');
  const output = await sh(`${poetry} init -n --python '>=3.11'; ${poetry} source add mirror ${index}
    ${poetry} add --lock fastapi; echo '${appOf('FastAPI')}' > main.py; ${deploy}`);
  expect(output).toMatch(/--no-root.*pip install uvicorn/s);
  expect(await get(8000)).toBe('"hello"');
});

it('Django with requirements.txt gets its server and its static files', async () => {
  const sh = shellIn('with-pip');
  const output = await sh(`${uv} tool run --from django django-admin startproject shop .
    echo 'STATIC_ROOT = BASE_DIR / "static"' >> shop/settings.py; echo django > requirements.txt; ${deploy}`);
  expect(output).toContain('static files copied');
  expect(await get(8000, '/admin/login/')).toContain('Django administration');
});

it('the packages of `pip install --user` are named before the plan, and run with the advised lines', async () => {
  const sh = shellIn('in-home');
  const manifest = `name: in-home\nrun: python3 -m gunicorn shop.web:app\nport: 8001\nsoak: 0s\nbuild: |
  bsdtar -xf web.tar
  PYTHONPATH=$(ls /usr/share/python-wheels/pip-*) python3 -m pip install --user --break-system-packages gunicorn`;
  // bsdtar is the advice for hosts whose tar fails in the sandbox.
  await sh(`mkdir shop; echo '${wsgi}' > shop/web.py; tar -cf web.tar --remove-files shop`);
  const output = await sh(`echo '${manifest}' > claudecluster.yaml; ${deploy} --dry-run`);
  const advice = [...output.matchAll(/with `(mkdir.*?)`, and add `(.*?)`/g)];
  const lines = (group: number): string => advice.map((match) => `  ${match[group]}`).join('\n');
  expect(await sh(`echo '${lines(1)}\nenv:\n${lines(2)}' >> claudecluster.yaml; ${deploy}`)).not.toContain(
    'in its home',
  );
  expect(await get(8001)).toBe('hello');
});
