/**
 * A CA on loopback that behaves like Let's Encrypt where pebble does not. It follows wfe2/wfe.go, ra/ra.go and sa/ of
 * letsencrypt/boulder at 2d00c8e2: writes go to the primary database, and reads to a replica that may lag. It serves one
 * account and one name, verifies no signature, and issues the chains of fake-certificates.ts.
 */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { createCa, issueCert } from '../../src/api/ca.ts';
import { fakeChain } from './fake-certificates.ts';

type Answer = [status: number, body: object | string, headers?: Record<string, string>];

export interface Behaviour {
  /** Both default to 0. */
  validationMs?: number;
  signingMs?: number;
  /** How far the replica lags, by resource. 'key' is the account of any request, and 'recheck' is within 'finalize'. */
  lagMs?: Record<string, number>;
  /** The type of the problem with which validations end. */
  failsWith?: string;
  /** Replaces the next answer of a resource. The request has no effect. */
  next?: Record<string, Answer | undefined>;
  /** The next valid request to this resource takes effect, and its answer is lost. */
  loses?: string | undefined;
}

/** A time is Infinity until it has happened. */
interface Order {
  createdMs: number;
  answeredMs: number;
  finalizedMs: number;
  replaces: string | undefined;
  error?: object;
}

const dayMs = 86_400_000;
const problem = (type: string) => ({ type: `urn:ietf:params:acme:error:${type}`, detail: 'details' });
export const refusal = (status: number, type: string, headers = {}): Answer => [status, problem(type), headers];
const notFound = refusal(404, 'malformed');
const decode = (part = '') => JSON.parse(Buffer.from(part, 'base64url').toString() || '{}');

const ca = await createCa('boulder');
const { certPem: cert, keyPem: key } = await issueCert(ca, { role: 'node', name: 'boulder', days: 1 });

/** `behaviour` may change while it runs. */
export async function startBoulder(name: string, wallMs: () => number, behaviour: Behaviour) {
  const orders: Order[] = [];
  const requests: { resource: string; status: number; atMs: number }[] = [];
  const nonces = new Set<string>();
  let registeredMs = Infinity;

  const replicaMs = (resource: string): number => wallMs() - (behaviour.lagMs?.[resource] ?? 0);
  const authorizationAt = (order: Order, ms: number): string =>
    ms < order.answeredMs + (behaviour.validationMs ?? 0) ? 'pending' : behaviour.failsWith ? 'invalid' : 'valid';

  function statusAt(order: Order, ms: number): string {
    if (order.error !== undefined || ms > order.createdMs + 7 * dayMs) return 'invalid';
    if (authorizationAt(order, ms) !== 'valid') return authorizationAt(order, ms);
    if (ms < order.finalizedMs) return 'ready';
    return ms < order.finalizedMs + (behaviour.signingMs ?? 0) ? 'processing' : 'valid';
  }

  function show(code: number, order: Order, ms: number): Answer {
    const [id, status] = [orders.indexOf(order), statusAt(order, ms)];
    const links = { authorizations: [`${at}/authorization/${id}`], finalize: `${at}/finalize/${id}` };
    const certificate = status === 'valid' ? `${at}/certificate/${id}` : undefined;
    const headers = { location: `${at}/order/${id}`, ...(status === 'processing' && { 'retry-after': '3' }) };
    return [code, { status, identifiers: [{ value: name }], ...links, certificate, error: order.error }, headers];
  }

  function register(contact: string[]): Answer {
    const headers = { location: `${at}/contact` };
    if (registeredMs <= replicaMs('key')) return [200, {}, headers];
    if (contact.some((one) => one.endsWith('@example.com'))) return refusal(400, 'invalidContact');
    if (registeredMs < Infinity) return notFound;
    registeredMs = wallMs();
    return [201, {}, headers];
  }

  function createOrder(replaces: string | undefined): Answer {
    const ms = wallMs();
    if (replaces && orders.some((one) => one.replaces === replaces && statusAt(one, ms) !== 'invalid'))
      return refusal(409, 'alreadyReplaced');
    const open = orders.find((one) => ['pending', 'ready'].includes(statusAt(one, ms)));
    const validated = orders.find((one) => authorizationAt(one, ms) === 'valid' && ms < one.answeredMs + 30 * dayMs);
    const order = { createdMs: ms, answeredMs: validated?.answeredMs ?? Infinity, finalizedMs: Infinity, replaces };
    if (open === undefined) orders.push(order);
    return show(201, open ?? order, ms);
  }

  function finalize(order: Order): Answer {
    if (statusAt(order, replicaMs('finalize')) !== 'ready') return refusal(403, 'orderNotReady');
    if (authorizationAt(order, replicaMs('recheck')) !== 'valid') return refusal(403, 'unauthorized');
    if (order.finalizedMs < Infinity) {
      order.error = problem('serverInternal');
      return refusal(403, 'orderNotReady');
    }
    order.finalizedMs = wallMs();
    return show(200, order, wallMs());
  }

  function answerAboutOrder(resource: string, id: number): Answer {
    const [order, ms] = [orders[id], replicaMs(resource)];
    if (order === undefined || ms < order.createdMs || ms > order.createdMs + 7 * dayMs) return notFound;
    if (resource === 'order') return show(200, order, ms);
    if (resource === 'finalize') return finalize(order);
    if (resource === 'certificate') {
      const chain = fakeChain({ name, fromMs: order.finalizedMs, untilMs: order.finalizedMs + 90 * dayMs, serial: id });
      return statusAt(order, ms) === 'valid' ? [200, chain] : notFound;
    }
    const status = authorizationAt(order, ms);
    const error = status === 'invalid' ? problem(behaviour.failsWith ?? '') : undefined;
    const challenge = { type: 'http-01', url: `${at}/challenge/${id}`, status, error };
    if (resource === 'authorization') return [200, { status, challenges: [challenge] }];
    if (status === 'pending' && order.answeredMs < Infinity) return refusal(409, 'conflict');
    order.answeredMs = Math.min(order.answeredMs, wallMs());
    return [200, challenge];
  }

  function answer(resource: string, id: number, jws: { protected?: string; payload?: string }): Answer {
    const links = { newNonce: `${at}/nonce`, newAccount: `${at}/account`, newOrder: `${at}/new` };
    if (resource === 'directory') return [200, { ...links, renewalInfo: `${at}/renewal` }];
    if (resource === 'nonce') return [204, ''];
    if (resource === 'renewal') return notFound;
    if (!nonces.delete(decode(jws.protected).nonce)) return refusal(400, 'badNonce');
    if (resource === 'account') return register(decode(jws.payload).contact);
    if (replicaMs('key') < registeredMs) return refusal(400, 'accountDoesNotExist');
    if (resource === 'contact') return [200, {}];
    return resource === 'new' ? createOrder(decode(jws.payload).replaces) : answerAboutOrder(resource, id);
  }

  const server = createServer({ cert, key }, async (request, response) => {
    const [, resource = '', id] = (request.url ?? '').split('/');
    const jws = JSON.parse((await text(request)) || '{}');
    const [status, body, headers] = behaviour.next?.[resource] ?? answer(resource, Number(id), jws);
    behaviour.next = { ...behaviour.next, [resource]: undefined };
    const nonce = String(requests.push({ resource, status, atMs: wallMs() }));
    nonces.add(nonce);
    if (behaviour.loses === resource && status < 400) {
      behaviour.loses = undefined;
      return void response.destroy();
    }
    response.writeHead(status, { 'replay-nonce': nonce, date: new Date(wallMs()).toUTCString(), ...headers });
    response.end(typeof body === 'string' ? body : JSON.stringify(body));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const at: string = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    settings: { directory: `${at}/directory`, caBundle: ca.certPem },
    orders,
    nonces,
    requestsTo: (resource: string) => requests.filter((one) => one.resource === resource),
    stop: () => void server.close(),
  };
}
