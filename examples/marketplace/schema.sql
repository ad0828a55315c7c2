-- Balances and orders are in the exchange, and have no copy here.
CREATE TABLE IF NOT EXISTS users (account INTEGER PRIMARY KEY, token_hash TEXT NOT NULL UNIQUE);
CREATE TABLE IF NOT EXISTS markets (number INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, winner TEXT);

-- The outbox. Each step of a payment has one funding number, counted from first_number.
CREATE TABLE IF NOT EXISTS payments (
    id TEXT PRIMARY KEY,
    steps TEXT NOT NULL,
    first_number INTEGER NOT NULL,
    next_number INTEGER NOT NULL UNIQUE,
    refusal TEXT -- NULL until the exchange has answered, and '' if it has executed the payment
);
CREATE INDEX IF NOT EXISTS unanswered ON payments (first_number) WHERE refusal IS NULL;

CREATE TABLE IF NOT EXISTS fills (
    account INTEGER, sequence INTEGER, order_id TEXT, symbol TEXT, side TEXT, quantity TEXT, price TEXT,
    PRIMARY KEY (account, sequence)
);

-- One row: the cluster that this database belongs to, and the log index up to which it has all fills.
CREATE TABLE IF NOT EXISTS position (cluster TEXT NOT NULL, log_index INTEGER NOT NULL);
INSERT INTO position SELECT '', 0 WHERE NOT EXISTS (SELECT * FROM position);
