/** Sends requests as a load balancer does: to a host's network address, for the public name, after it has ended TLS. */
import type { Host } from '../../hosts/support/host.ts';

export const domain = 'shop.example.com';

export interface Answer {
  status: number;
  /** The values of each header, by its name in lower case. */
  headers: Record<string, string[]>;
  body: string;
}

export interface RequestOptions {
  /** An empty value removes a default header. */
  headers?: Record<string, string>;
  /** Makes the request a POST. */
  form?: Record<string, string>;
}

/** Throws if the host does not answer. */
export type Client = (path: string, options?: RequestOptions) => Promise<Answer>;

export function clientOf(host: Host, port: number): Client {
  return async (path, { headers, form = {} } = {}) => {
    const all = { Host: domain, 'X-Forwarded-Proto': 'https', ...headers };
    const { code, stdout, stderr } = await host.run([
      ...['curl', '--silent', '--max-time', '30', '--write-out', '%{stderr}[%{response_code}, %{header_json}]'],
      ...Object.entries(all).flatMap(([name, value]) => ['--header', `${name}: ${value}`.trim()]),
      ...Object.entries(form).flatMap(([name, value]) => ['--data-urlencode', `${name}=${value}`]),
      `http://${host.address}:${port}${path}`,
    ]);
    if (code !== 0) throw new Error(`${host.name} did not answer ${path}: curl exited with ${code}`);
    const [status, received] = JSON.parse(stderr) as [number, Answer['headers']];
    return { status, headers: received, body: stdout };
  };
}
