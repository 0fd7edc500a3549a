// Tokens for the writes that share no request: conditional appends, and the messages of queues.

package highwater

import "sync"

// Each call takes a token for itself. It gives one back only if it knows its outcome.
type tokenPool[Token any] struct {
	mutex sync.Mutex
	idle  map[string][]Token
}

func (p *tokenPool[Token]) take(name string) (token Token, ok bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	tokens := p.idle[name]
	if len(tokens) == 0 {
		return token, false
	}
	p.idle[name] = tokens[:len(tokens)-1]
	return tokens[len(tokens)-1], true
}

func (p *tokenPool[Token]) giveBack(name string, token Token) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.idle == nil {
		p.idle = map[string][]Token{}
	}
	p.idle[name] = append(p.idle[name], token)
}

func (p *tokenPool[Token]) forget(name string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	delete(p.idle, name)
}
