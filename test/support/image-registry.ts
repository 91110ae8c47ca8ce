/** Debian's docker-registry, with TLS and a login. */
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type TestImage, writeImage } from './images.ts';
import { freePorts } from './ports.ts';
import { tempDir } from './temp.ts';
import { waitFor } from './wait.ts';

export const registryPassword = 'open:sesame-42';
export const registryLogin = `ann:${registryPassword}`;
/** The registry takes its JSON, on one line, as the password of _json_key. */
export const googleKeyFile = `${JSON.stringify({ type: 'service_account', private_key: 'one\ntwo\n' }, null, 2)}\n`;
const htpasswd = [
  'ann:$2b$04$abcdefghijklmnopqrstuuBc4e36OXDPKkHFiuAucR699tbazuK6S\n',
  '_json_key:$2b$04$abcdefghijklmnopqrstuup1TXL0lMOkAo32jekaKDxMmGbFfQ8ZW\n',
].join('');

export interface Registry {
  /** With its port. */
  address: string;
  /** Its self-signed certificate, which is also valid for registry.example. */
  caFile: string;
  /** Returns the digest. `flags` are those of `skopeo copy`. */
  push(nameAndTag: string, image: TestImage, ...flags: string[]): Promise<string>;
  stop(): Promise<void>;
}

/** @param inNetwork the beginning of a command line that runs a program where `ip` is */
export async function startRegistry(ip = '127.0.0.1', inNetwork: string[] = []): Promise<Registry> {
  const dir = tempDir('registry');
  const address = `${ip}:${(await freePorts(1))[0]}`;
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out ca.crt -subj /CN=test';
  const names = `subjectAltName=IP:${ip},DNS:registry.example`;
  execFileSync('openssl', [...request.split(' '), '-addext', names], { cwd: dir, stdio: 'pipe' });
  const config = {
    version: 0.1,
    storage: { filesystem: { rootdirectory: join(dir, 'storage') } },
    http: { addr: address, tls: { certificate: 'ca.crt', key: 'key' } },
    auth: { htpasswd: { realm: 'test', path: 'htpasswd' } },
  };
  writeFileSync(join(dir, 'htpasswd'), htpasswd);
  writeFileSync(join(dir, 'config.yml'), JSON.stringify(config));
  const server = spawn('env', [...inNetwork, 'docker-registry', 'serve', 'config.yml'], {
    cwd: dir,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(server, 'exit');
  let log = '';
  server.stderr.on('data', (chunk) => {
    log += chunk;
  });
  await waitFor('the registry', () => log.includes('listening on') || server.exitCode !== null, { timeoutMs: 60_000 });
  if (server.exitCode !== null) throw new Error(log);
  return {
    address,
    caFile: join(dir, 'ca.crt'),
    async push(nameAndTag, image, ...flags) {
      const layout = writeImage(tempDir('image'), image, 'layout');
      const copy = ['copy', '--dest-cert-dir=.', `--dest-creds=${registryLogin}`, '--digestfile=digest', ...flags];
      const argv = [...inNetwork, 'skopeo', ...copy, `oci:${layout}`, `docker://${address}/${nameAndTag}`];
      await promisify(execFile)('env', argv, {
        cwd: dir,
        env: { PATH: process.env.PATH, HOME: dir, XDG_RUNTIME_DIR: dir },
      });
      return readFileSync(join(dir, 'digest'), 'utf8');
    },
    async stop() {
      server.kill('SIGKILL');
      await exited;
    },
  };
}
