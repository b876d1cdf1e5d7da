import { describe, expect, test } from 'vitest';
import { PROTOCOL_VERSION } from '../../src/schemas/generated/constants';
import type { ServerMessage } from '../../src/schemas/generated/protocol';
import { FakeNetwork } from '../fakes';

describe('the connection', () => {
  test('sends hello first and is open after the welcome', () => {
    const network = new FakeNetwork();
    const connection = network.connection({ resume: () => ['r.1.u.1'] });
    connection.start();
    expect(connection.state).toBe('connecting');
    connection.send({ type: 'ready' });
    network.welcome();
    expect(network.socket.sent).toEqual([
      {
        type: 'hello',
        protocol: PROTOCOL_VERSION,
        token: 'secret',
        client: 'tab-1',
        engine: 'engine',
        resume: ['r.1.u.1'],
        speed: 20,
        protection: true,
        class_sums: true,
        weights: true,
      },
    ]);
    expect(connection.state).toBe('open');
    expect(connection.chunkBytes).toBe(8);
  });

  test.each([
    [426, ['proxy']],
    [502, []],
  ])('names the proxy only if the gateway answers over HTTP twice (status %i)', async (status, expected) => {
    const network = new FakeNetwork();
    const codes: string[] = [];
    const connection = network.connection({
      fetch: () => Promise.resolve(new Response('', { status })),
      onMessage: (message) => void (message.type === 'error' && codes.push(message.code)),
    });
    connection.start();
    for (const reported of [[], expected]) {
      network.socket.onerror?.call(network.socket as unknown as WebSocket, new Event('error'));
      await new Promise((resolve) => setTimeout(resolve));
      expect(codes).toEqual(reported);
      network.now += 5_000;
      connection.tick();
    }
  });

  test('says that its WebSocket hangs after two timeouts', async () => {
    const network = new FakeNetwork();
    const messages: ServerMessage[] = [];
    const connection = network.connection({
      fetch: () => Promise.resolve(new Response('', { status: 426 })),
      onMessage: (message) => messages.push(message),
    });
    connection.start();
    for (const state of ['waiting', 'connecting', 'waiting']) {
      network.now += 10_000;
      connection.tick();
      await new Promise((resolve) => setTimeout(resolve));
      expect(connection.state).toBe(state);
    }
    expect(messages).toMatchObject([{ code: 'proxy', message: expect.stringContaining('hangs') }]);
  });

  test('sends a ping only after a heartbeat interval without other messages', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    network.welcome();
    network.now = 4_999;
    connection.tick();
    expect(network.socket.types()).toEqual(['hello']);
    network.now = 5_000;
    connection.tick();
    connection.tick();
    expect(network.socket.types()).toEqual(['hello', 'ping']);
  });

  test('reconnects if the gateway is silent for three heartbeat intervals', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    network.welcome();
    for (network.now = 0; network.now < 14_900; network.now += 100) connection.tick();
    expect(connection.state).toBe('open');
    network.now = 15_000;
    connection.tick();
    expect([connection.state, network.socket.closed]).toEqual(['waiting', true]);
  });

  test('stays open if the gateway responds', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    network.welcome();
    network.now = 14_000;
    network.socket.receive({ type: 'pong' });
    network.now = 20_000;
    connection.tick();
    expect(connection.state).toBe('open');
  });

  test('doubles its delay up to half a minute, and starts again with the shortest after a welcome', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    const delays: number[] = [];
    for (let failure = 0; failure < 8; failure++) {
      network.socket.disconnect();
      const before = network.now;
      const attempts = network.sockets.length;
      while (network.sockets.length === attempts) {
        network.now += 250;
        connection.tick();
      }
      delays.push(network.now - before);
    }
    expect(delays).toEqual([500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
    network.welcome();
    network.socket.disconnect();
    network.now += 500;
    connection.tick();
    expect(network.sockets).toHaveLength(10);
  });

  test('shortens a delay by at most half', () => {
    const network = new FakeNetwork();
    const connection = network.connection({ random: () => 0 });
    connection.start();
    network.socket.disconnect();
    network.now = 249;
    connection.tick();
    expect(network.sockets).toHaveLength(1);
    network.now = 250;
    connection.tick();
    expect(network.sockets).toHaveLength(2);
  });

  test('gives up an attempt without a response', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    network.socket.open();
    network.now = 10_000;
    connection.tick();
    expect([connection.state, network.socket.closed]).toEqual(['waiting', true]);
  });

  test('reports an invalid message from the gateway and reconnects', () => {
    const network = new FakeNetwork();
    const received: ServerMessage[] = [];
    const connection = network.connection({ onMessage: (message) => received.push(message) });
    connection.start();
    network.welcome();
    network.socket.receive('{"type":"upload.offset","upload":-1,"offset":0}');
    expect(received).toEqual([expect.objectContaining({ type: 'error', code: 'bad_message' })]);
    expect(connection.state).toBe('waiting');
  });

  test('stays closed after a stop, even if a late event of the socket arrives', () => {
    const network = new FakeNetwork();
    const connection = network.connection();
    connection.start();
    network.welcome();
    const { onclose } = network.socket;
    connection.stop();
    onclose?.call(network.socket as unknown as WebSocket, {} as CloseEvent);
    network.now = 60_000;
    connection.tick();
    expect(connection.state).toBe('closed');
    expect(network.sockets).toHaveLength(1);
  });
});
