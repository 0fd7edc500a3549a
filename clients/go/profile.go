// Finds the addresses, certificates and login of a cluster, as the command line does.

package highwater

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/BurntSushi/toml"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	defaultPort = "7400"
	// An identity provider replaces the file long before its token expires.
	tokenReuse = time.Second
	privateKey = "PRIVATE KEY-----"
)

var profileTexts = []string{"ca", "certificate", "key", "user", "password", "token_file"}

type profile struct {
	servers   []string
	transport credentials.TransportCredentials
	tokenFile string

	mutex         sync.Mutex
	authorization string
	tokenReadAt   time.Time
}

func findProfile(servers, path string) (*profile, error) {
	found := &profile{servers: []string{"127.0.0.1"}, transport: insecure.NewCredentials()}
	if path = cmp.Or(path, os.Getenv("HIGHWATER_PROFILE")); path != "" {
		if err := found.read(path); err != nil {
			return nil, newError(ErrInvalidProfile, "cannot use the profile %s: %v", path, err)
		}
	}
	servers = cmp.Or(servers, os.Getenv("HIGHWATER_SERVER"), strings.Join(found.servers, ","))
	found.servers = strings.Fields(strings.ReplaceAll(servers, ",", " "))
	if len(found.servers) == 0 || strings.Contains(servers, "://") {
		return nil, newError(
			ErrInvalidRequest, "give the servers as HOST:PORT, without a scheme; TLS comes from a profile")
	}
	for place, name := range found.servers {
		if !strings.Contains(name, ":") || strings.HasSuffix(name, "]") {
			found.servers[place] += ":" + defaultPort
		}
	}
	return found, nil
}

// GetRequestMetadata gives gRPC the headers of a call. If the token file cannot be read, they have the last token.
func (p *profile) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.tokenFile != "" && time.Since(p.tokenReadAt) > tokenReuse {
		_ = p.readToken()
	}
	if p.authorization == "" {
		return nil, nil
	}
	return map[string]string{"authorization": p.authorization}, nil
}

// RequireTransportSecurity leaves that decision to the profile.
func (p *profile) RequireTransportSecurity() bool { return false }

func (p *profile) read(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	text, err := readText(path)
	if err != nil {
		return err
	}
	texts, err := p.parse(text)
	if err != nil {
		return err
	}
	password, hasPassword := texts["password"]
	if hasPassword || strings.Contains(text, privateKey) {
		if err := checkSecret(path); err != nil {
			return err
		}
	}
	if _, ok := texts["ca"]; ok {
		if p.transport, err = readTLS(texts, path); err != nil {
			return err
		}
	}
	if hasPassword {
		p.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(texts["user"]+":"+password))
	}
	if name, ok := texts["token_file"]; ok {
		if hasPassword {
			return errors.New("it has both a password and a token_file")
		}
		p.tokenFile = beside(path, name)
		return p.readToken()
	}
	return nil
}

// parse sets the servers, and returns the other entries.
func (p *profile) parse(text string) (map[string]string, error) {
	var table map[string]toml.Primitive
	file, err := toml.Decode(text, &table)
	if err != nil {
		// The parser's own message can quote a password.
		problem, _ := errors.AsType[toml.ParseError](err)
		return nil, fmt.Errorf("line %d is not valid TOML", problem.Position.Line)
	}
	if _, ok := table["servers"]; !ok || file.PrimitiveDecode(table["servers"], &p.servers) != nil ||
		len(p.servers) == 0 {
		return nil, errors.New("servers takes a list of host:port")
	}
	delete(table, "servers")
	texts := map[string]string{}
	for name, entry := range table {
		var value string
		if !slices.Contains(profileTexts, name) {
			return nil, fmt.Errorf("%s is unknown; there are servers, %s", name, strings.Join(profileTexts, ", "))
		}
		if file.PrimitiveDecode(entry, &value) != nil {
			return nil, fmt.Errorf("%s has the wrong type", name)
		}
		texts[name] = value
	}
	for _, pair := range [][2]string{
		{"certificate", "key"}, {"key", "certificate"}, {"key", "ca"}, {"user", "password"}, {"password", "user"},
	} {
		if file.IsDefined(pair[0]) && !file.IsDefined(pair[1]) {
			return nil, fmt.Errorf("it has %s, but no %s", pair[0], pair[1])
		}
	}
	return texts, nil
}

func (p *profile) readToken() error {
	p.tokenReadAt = time.Now()
	text, err := readText(p.tokenFile)
	if err != nil {
		return err
	}
	token := strings.TrimSpace(text)
	if token == "" || strings.ContainsFunc(token, func(letter rune) bool { return letter < ' ' || letter > '~' }) {
		return fmt.Errorf("%s contains no login token", p.tokenFile)
	}
	p.authorization = "Bearer " + token
	return nil
}

func readTLS(texts map[string]string, path string) (credentials.TransportCredentials, error) {
	pem := map[string][]byte{}
	for _, name := range []string{"ca", "certificate", "key"} {
		text, ok := texts[name]
		if ok && !strings.Contains(text, "-----BEGIN") {
			file := beside(path, text)
			var err error
			if text, err = readText(file); strings.Contains(text, privateKey) {
				err = checkSecret(file)
			}
			if err != nil {
				return nil, err
			}
		}
		pem[name] = []byte(text)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(pem["ca"]) {
		return nil, errors.New("ca has no certificate in the PEM format")
	}
	if _, ok := texts["key"]; ok {
		pair, err := tls.X509KeyPair(pem["certificate"], pem["key"])
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return credentials.NewTLS(config), nil
}

func checkSecret(path string) error {
	info, err := os.Stat(path)
	if err == nil && runtime.GOOS != "windows" && info.Mode()&0o004 != 0 {
		return fmt.Errorf("every user of this machine can read the secret in %s: run `chmod o-r` on it", path)
	}
	return err
}

// readText drops the byte order mark that editors on Windows write.
func readText(path string) (string, error) {
	content, err := os.ReadFile(path)
	return strings.TrimPrefix(string(content), "\ufeff"), err
}

func beside(path, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(filepath.Dir(path), name)
}
