package main

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// pgmq is the database's URL. Each call is a prepared statement: one round trip and one commit.
type pgmq string

var ctx = context.Background()

func (p pgmq) connect() *pgx.Conn { return must(pgx.Connect(ctx, string(p))) }

func (p pgmq) execute(sql string, queue int) {
	connection := p.connect()
	must(connection.Exec(ctx, sql, nameOf(queue)))
	check(connection.Close(ctx))
}

func (p pgmq) create(queue int) { p.execute("SELECT pgmq.create($1)", queue) }

func (p pgmq) drop(queue int) { p.execute("SELECT pgmq.drop_queue($1)", queue) }

func (p pgmq) connectSender(queue int) func() {
	connection, name := p.connect(), nameOf(queue)
	return func() { must(connection.Exec(ctx, "SELECT pgmq.send($1, $2::jsonb)", name, body)) }
}

func (p pgmq) connectReceiver(queue int) func() {
	connection, name := p.connect(), nameOf(queue)
	return func() {
		var id int64
		var message []byte
		var isDeleted bool
		check(connection.QueryRow(ctx, "SELECT msg_id, message FROM pgmq.read($1, 120, 1)", name).Scan(&id, &message))
		checkBody(message)
		check(connection.QueryRow(ctx, "SELECT pgmq.delete($1, $2::bigint)", name, id).Scan(&isDeleted))
		if !isDeleted {
			check(fmt.Errorf("message %d of %s was not there to delete", id, name))
		}
	}
}
