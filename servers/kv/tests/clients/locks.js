// Contends for the locks of redlock and redis-semaphore until the standard input is closed, and prints what locks.py prints.

const { setTimeout: sleep } = require('node:timers/promises')
const Redis = require('ioredis')
const Redlock = require('redlock')
const { Mutex } = require('redis-semaphore')

const MILLIS = 2000
let isOver = false
process.stdin.on('end', () => (isOver = true)).resume()

// Each takes the lock, and returns how to extend and to release it. Whatever does not succeed throws.
const libraries = {
  async redlock(client) {
    const lock = await new Redlock([client], { retryCount: 0 }).lock('lock:redlock', MILLIS)
    return { extend: () => lock.extend(MILLIS), release: () => lock.unlock() }
  },
  async 'redis-semaphore'(client) {
    const options = { lockTimeout: MILLIS, acquireAttemptsLimit: 1, refreshInterval: 0 }
    const mutex = new Mutex(client, 'lock', options)
    await mutex.acquire()
    // A second mutex with the same word extends the lock.
    const extend = () => new Mutex(client, 'lock', { ...options, identifier: mutex.identifier, acquiredExternally: true }).acquire()
    return { extend, release: () => mutex.release() }
  },
}

async function hold(name, client) {
  let asked = performance.now()
  const lock = await libraries[name](client)
  const start = performance.now()
  let until = asked + MILLIS
  try {
    await sleep(Math.random() < 0.8 ? 10 : Math.random() * 1000)
    asked = performance.now()
    // A library may take a lock anew that has run out, which is another time of holding it.
    if (asked < until) {
      await lock.extend()
      if (performance.now() < until) until = asked + MILLIS
    }
    await sleep(10)
  } finally {
    console.log(`held ${name} ${Math.round(start * 1000)} ${Math.round(Math.min(until, performance.now()) * 1000)}`)
  }
  await lock.release()
}

async function contend(name, held) {
  const client = new Redis.Cluster(process.argv.slice(2), { redisOptions: { commandTimeout: MILLIS } }).on('error', () => {})
  while (!(isOver && held.has(name))) {
    await hold(name, client).then(() => held.add(name), () => {})
    await sleep(Math.random() * 100)
  }
}

const held = new Set()
const contenders = Object.keys(libraries).flatMap((name) => [1, 2, 3].map(() => contend(name, held)))
Promise.all(contenders).then(() => process.exit(0))
