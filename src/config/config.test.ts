import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { ingressOf } from '../daemon/ingress.ts';
import { loadClientConfig } from './client.ts';
import { loadNodeConfig } from './node.ts';

const dir = mkdtempSync(join(tmpdir(), 'claudecluster-config-'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const file = join(dir, 'config.yaml');
const tls = 'tls: { ca: ca.pem, cert: n1.pem, key: n1.key }';
const node = `nodeId: n1\nlisten: 127.0.0.1:1\n${tls}\netcd: { client: '127.0.0.1:2', peer: '127.0.0.1:3' }\n`;

function load(text: string) {
  writeFileSync(file, text);
  return loadNodeConfig(file);
}

describe("a node's configuration that a newer release may have written (P11)", () => {
  it('loads without unknown keys and warns with the path of each', () => {
    const config = load(`${node}drainOnBattery: true\nhooks: { afterReboot: { argv: [a] } }\n`);
    expect(config).toMatchObject({ nodeId: 'n1', heartbeatMs: 5000, hooks: {} });
    expect(config).not.toHaveProperty('drainOnBattery');
    expect(config.warnings.toSorted()).toEqual([
      `${file}: drainOnBattery is ignored: unknown key`,
      `${file}: hooks.afterReboot is ignored: unknown key`,
    ]);
  });

  it('requires signatures if releases.require has an unknown value', () => {
    expect(load(node).releases).toEqual({ require: 'none' });
    expect(load(`${node}releases: { require: notarised }\n`).releases).toEqual({ require: 'signed' });
  });

  it('may have unknown keys for a managed or an external etcd', () => {
    const managed = load(node.replace("peer: '127.0.0.1:3'", "peer: '127.0.0.1:3', snapshotCount: 5"));
    expect(managed.etcd).toMatchObject({ client: '127.0.0.1:2', electionMs: 1000 });
    expect(managed.warnings).toEqual([expect.stringContaining('etcd.snapshotCount is ignored')]);
    const external = load(node.replace(/etcd: .*/, "etcd: { endpoints: ['127.0.0.1:2'], zone: a }"));
    expect(external.etcd).toEqual({ endpoints: ['127.0.0.1:2'], prefix: '' });
    expect(external.warnings).toEqual([expect.stringContaining('etcd.zone is ignored')]);
  });

  it('suggests the intended key for a typo', () => {
    const warningOf = (line: string): string | undefined => load(`${node}${line}\n`).warnings[0];
    expect(warningOf('leaseMS: 9000')).toContain('did you mean leaseMs?');
    expect(warningOf('hook: {}')).toContain('did you mean hooks?');
    expect(warningOf('keepRelease: 5')).toContain('did you mean keepReleases?');
    expect(warningOf('colour: red')).not.toContain('did you mean');
  });

  it('falls back to a safe value for an unknown logLevel or stragglers', () => {
    const config = load(`${node}logLevel: trace\nstragglers: ask\n`);
    expect(config).toMatchObject({ logLevel: 'info', stragglers: 'leave' });
    expect(config.warnings).toHaveLength(2);
  });

  it('is refused if a required value is missing or invalid, with a hint at a typo', () => {
    expect(() => load(`${node}role: witness\n`)).toThrow(/role/);
    expect(() => load(node.replace('nodeId', 'nodeid'))).toThrow(
      expect.objectContaining({ detail: expect.objectContaining({ seen: expect.stringContaining('mean nodeId?') }) }),
    );
    expect(() => load(node.replace("'127.0.0.1:2'", 'nowhere'))).toThrow(/etcd/);
  });

  it('needs etcd on a voter, and voters or etcd on a worker', () => {
    const without = node.replace(/etcd: .*\n/, '');
    const worker = `${without}role: worker\n`;
    expect(load(`${worker}voters: ['n1:1']\n`)).toMatchObject({ voters: ['n1:1'] });
    expect(load(`${node}role: worker\n`), 'a worker ignores its etcd').not.toHaveProperty('etcd');
    const next = (text: string) => expect.objectContaining({ detail: { next: expect.stringContaining(text) } });
    expect(() => load(worker)).toThrow(next('write `voters: [HOST:PORT]`'));
    expect(() => load(`${without}voters: ['n1:1']\n`)).toThrow(next('write `etcd: {'));
    expect(() => load(`${worker}voters: []\n`)).toThrow(/voters/);
  });

  it('causes no warning if all keys are known', () => {
    expect(load(node).warnings).toEqual([]);
  });
});

it("a client's configuration loads without unknown keys and warns about them", () => {
  writeFileSync(file, `addresses: ['127.0.0.1:1']\n${tls}\ntheme: dark\n`);
  const config = loadClientConfig(file);
  expect(config).toMatchObject({ addresses: ['127.0.0.1:1'] });
  expect(config.warnings).toEqual([`${file}: theme is ignored: unknown key`]);
});

it("a node's configuration gives a client the nodeIds to expect at its addresses", () => {
  const who = (text: string) => {
    writeFileSync(file, text);
    return loadClientConfig(file).nodes;
  };
  expect(who(node)).toEqual(['n1']);
  const worker = `${node}role: worker\nvoters: ['n2:1']\n`;
  expect(who(worker)).toBeUndefined();
  expect(who(`${worker}voterIds: [n2]\n`)).toEqual(['n1', 'n2']);
});

describe('loading a manually edited configuration', () => {
  const refusal = (text: string): string => {
    try {
      load(text);
      return '';
    } catch (thrown) {
      return JSON.stringify(thrown);
    }
  };

  it('accepts UTF-16', () => {
    writeFileSync(file, `\ufeff${node.replaceAll('\n', '\r\n')}`, 'utf16le');
    const { nodeId, warnings } = loadNodeConfig(file);
    expect([nodeId, warnings]).toEqual(['n1', []]);
    writeFileSync(file, `\ufeffaddresses: ['n1:1']\n${tls}\n`, 'utf16le');
    expect(loadClientConfig(file)).toMatchObject({ addresses: ['n1:1'], warnings: [] });
  });

  it.each([
    ['a non-breaking space after a key', node.replace('listen: ', 'listen:\u00a0'), 'line 2 has a non-breaking'],
    ['the fence of a Markdown block', `\`\`\`yaml\n${node}\`\`\`\n`, 'line 1 is a Markdown code fence'],
    ['nothing', '', 'the file is empty'],
    ['comments alone', '# nodeId: n1\n', 'comments only'],
    ['a wrong value', node.replace('127.0.0.1:1', 'here'), 'line 2'],
  ])('names the cause and the line of %s', (_, text, wanted) => expect(refusal(text)).toContain(wanted));

  it('warns about a setting that an invisible character hides', () => {
    expect(load(`${node}releases\u00a0: { require: signed }\n`).warnings).toContainEqual(
      expect.stringContaining('line 5 has a non-breaking'),
    );
  });
});

it('publicAddress is one IP address or a list, and no name', () => {
  expect(ingressOf(load(node))).toBeUndefined();
  expect(ingressOf(load(`${node}publicAddress: 192.0.2.1`))).toEqual({ publicAddresses: ['192.0.2.1'] });
  expect(load(`${node}publicAddress: [192.0.2.1, '2001:db8::1']`).publicAddress).toEqual(['192.0.2.1', '2001:db8::1']);
  expect(() => load(`${node}publicAddress: example.com`)).toThrow('an IP address');
});

it('the settings of the proxy reach the leader, and an unknown one only causes a warning (P11)', () => {
  const config = load(`${node}proxy: { listen: ':8080', http3: true }`);
  expect(ingressOf(config)).toEqual({ proxy: { http: ':8080', https: null, peer: ':7443', trusted: [] } });
  expect(config.warnings).toEqual([expect.stringContaining('proxy.http3 is ignored')]);
  expect(() => load(`${node}proxy: { listen: 8080 }`)).toThrow('proxy.listen must be');
});
