/** What a row in the table of API methods says (methods.ts), and the values that many rows share. */
import type { MethodDefinition } from '@grpc/proto-loader';
import type * as describe from './audit-texts.ts';
import { clusterReaders, type Identity, type Role, userRoles } from './identity.ts';

/** What the interceptors enforce before a handler gets a message. */
export interface Rules<Message = never> {
  roles: readonly Role[];
  /** A page session may call it. Few methods allow that, because a cookie is easier to steal than a file. */
  page?: true;
  /** Which callers of role node it accepts (node-rights.ts). Default: every approved node of the cluster. */
  nodes?: {
    only?: 'leader' | 'voters';
    /** Not on installed hosts. Elsewhere a voter of 0.9.0 forwards an operator's request to the leader. */
    onlyForwarded?: true;
    /** Also if the called node cannot check the caller's membership. */
    evenUnchecked?: true;
    evenUnapproved?: true;
  };
  /** Describes the change that the first message requests; it returns null for none. */
  audit: 'read-only' | ((message: Message) => describe.AuditText | null);
}

/** The server's side of a method that answers with a document. Other methods have a handler of their own. */
export interface Served<Message, Context> {
  /** Validates the request, checks the rights that depend on it, and returns the document. */
  serve(message: Message, context: Context & { caller: Identity; fingerprint: string }): Promise<unknown>;
  /** By default, only some roles get the log excerpts in it (redact.ts). */
  unredacted?: true;
}

/** The client's side of such a method. */
export interface Sent<Args extends unknown[] = unknown[], Input = object, Result = unknown> {
  /** The function of the client that calls it. */
  port: string;
  send(...args: Args): Input;
  reply(json: string, address: string): Result;
  /** For one node's answer. */
  timeoutMs: number;
  /**
   * By default, the client tries one node after another, so the call must be safe to repeat. 'once': it finds a node
   * that responds, and never repeats the call. 'same-node': it asks only the node that responded last.
   */
  delivery?: 'once' | 'same-node';
  /** A deployment depends on the call, so the client waits for a single server that stalls. */
  outlastsStall?: true;
  /** Tells the user how to find out whether the call ran, if its response is lost. */
  ifLost?(...args: Args): string;
}

type SentBy<Ports, Input> = {
  [P in keyof Ports]: Ports[P] extends (...args: infer Args) => Promise<infer Result>
    ? Sent<Args, Input, Result> & { port: P }
    : never;
}[keyof Ports];

/** One row for each method of a gRPC service. Without a `timeoutMs`, each caller chooses its own. */
export type Table<Service, Ports, Context> = {
  [M in keyof Service as string extends M ? never : M]: Service[M] extends MethodDefinition<
    infer Input,
    infer _ReplyInput,
    infer Message,
    infer _Reply
  >
    ? Rules<Message> &
        Partial<Served<Message, Context>> &
        (SentBy<Ports, Input> | { port?: undefined; timeoutMs?: number })
    : never;
};

export const nodes: readonly Role[] = ['node'];
export const operators: readonly Role[] = ['operator'];
export const deployers: readonly Role[] = ['operator', 'deployer'];
export const serviceDeployers: readonly Role[] = [...deployers, 'app-deployer'];
export const everyone: readonly Role[] = [...clusterReaders, 'app-deployer'];
export const allButNodes: readonly Role[] = [...userRoles, 'app-deployer'];

export const queryMs = 10_000;
export const changeMs = 30_000;
/** Preflight hashes a whole release and asks every host. */
export const preflightMs = 120_000;
export const hourMs = 3_600_000;

export const noFields = (): object => ({});
export const asJson = (request: object): { json: string } => ({ json: JSON.stringify(request) });
export const ignore = (): void => {};
